// What pages gain from scripts: they follow the cluster, and dialogs open on the page. Without scripts every link and form works, too.
import { keepAges } from "./ages.js";
import { offerCopies } from "./copies.js";
import { openDialogs } from "./dialogs.js";
import { filterRows } from "./filter.js";
import { follow } from "./live.js";
import { loadParts } from "./loads.js";
import { keepRefused } from "./refusals.js";
import { followTask } from "./tasks.js";

const main = document.getElementById("main");
keepAges(main);
offerCopies();
openDialogs(document.getElementById("dialog"));
filterRows(main);
loadParts(main);
keepRefused(main);
for (const task of main.querySelectorAll("[data-task]")) followTask(task);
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

// The way back to a form that was refused: the browser still has what was typed.
document.querySelector("main > .deed [data-back]")?.addEventListener("click", (event) => {
  if (history.length < 2) return;
  event.preventDefault();
  history.back();
});
