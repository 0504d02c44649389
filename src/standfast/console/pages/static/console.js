// Adds live updates and dialogs to the pages. Without scripts every link and form works, too.
import { updateRelativeTimes } from "./ages.js";
import { enableCopyButtons } from "./copies.js";
import { openDialogs } from "./dialogs.js";
import { enableFilters } from "./filter.js";
import { restoreFocusAfterDialogs } from "./focus.js";
import { follow } from "./live.js";
import { loadParts } from "./loads.js";
import { followLogs } from "./logs.js";
import { submitFormsInPlace } from "./refusals.js";
import { enableSelection } from "./selection.js";
import { followTask } from "./tasks.js";
import { guardForms } from "./unsaved.js";

const main = document.getElementById("main");
updateRelativeTimes(main);
enableCopyButtons();
openDialogs(document.getElementById("dialog"));
enableFilters(main);
enableSelection(main);
restoreFocusAfterDialogs(main, document.getElementById("dialog"));
loadParts(main);
submitFormsInPlace(main);
guardForms();
for (const task of main.querySelectorAll("[data-task]")) followTask(task);
for (const checkbox of main.querySelectorAll("[data-follow]")) followLogs(checkbox, document.getElementById("log-lines"));
if (main.hasAttribute("data-live")) follow(main, document.getElementById("lost"));


// A menu closes when something else is clicked or focused, and with Escape.
const menus = () => document.querySelectorAll("details.menu[open]");
const closeOthers = (event) => {
  for (const menu of menus()) if (!menu.contains(event.target)) menu.open = false;
};
document.addEventListener("click", closeOthers);
document.addEventListener("focusin", closeOthers);
document.addEventListener("keydown", (event) => {
  if (event.key !== "Escape") return;
  for (const menu of menus()) {
    menu.open = false;
    menu.querySelector("summary").focus();
  }
});

// Return to a rejected form through the history, which preserves its input.
document.querySelector("main > .dialog-content [data-back]")?.addEventListener("click", (event) => {
  if (history.length < 2) return;
  event.preventDefault();
  history.back();
});
