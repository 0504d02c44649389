// Shows an action's confirmation page and its result in a dialog.
import { morphChildren } from "./morph.js";
import { NO_RESPONSE, postForm, reason, showFormError } from "./refusals.js";
import { followTask } from "./tasks.js";
import { hasUnsavedInput } from "./unsaved.js";

const NO_PAGE = "The console did not respond. Nothing was changed; try again.";

export function openDialogs(dialog) {
  let asked = 0;
  let isChanged = false; // the user has entered something that is not submitted yet
  let isPressedOutside = false;
  // Errors appear in `form`. A preview updates the dialog in place, so that it swallows no input, focus or click.
  const show = async (address, { body, form, isPreview } = {}) => {
    const number = ++asked;
    const wasOpen = dialog.open;
    dialog.setAttribute("aria-busy", "true");
    const request = body ? postForm(address, body) : fetch(address, { headers: { accept: "text/html" } });
    const [answer, text] = await request.then(async (response) => [response, await response.text()]).catch(() => []);
    if (number !== asked) return; // superseded by a later request
    dialog.removeAttribute("aria-busy");
    if (wasOpen && !dialog.open && !body) return; // cancelled; but the result of a confirmation is always shown
    const fail = (message) => {
      if (!form) return location.assign(address);
      if (!dialog.open) dialog.showModal();
      showFormError(form, message);
    };
    if (!answer) return fail(body ? NO_RESPONSE : NO_PAGE);
    const page = new DOMParser().parseFromString(text, "text/html");
    const content = page.querySelector(".dialog-content");
    if (!content && !answer.ok) return fail(`Request failed with HTTP status ${answer.status}.`);
    if (!content) return location.assign(answer.url); // it is done, and leads to another page
    if (content.matches(".login")) return location.reload(); // the session has expired
    if (form && reason(page)) return fail(reason(page));
    content.querySelector("h1").id = "dialog-title";
    if (isPreview) return morphChildren(dialog.firstElementChild, content);
    dialog.replaceChildren(document.importNode(content, true));
    const task = dialog.querySelector("[data-task]");
    if (task || !dialog.open) isChanged = false;
    if (!dialog.open) dialog.showModal();
    if (task) followTask(task, form?.hasAttribute("data-brief"));
    const first = ["[autofocus]", "input:not([type=hidden]), select", "[data-close]"];
    (first.map((one) => dialog.querySelector(one)).find(Boolean) ?? dialog).focus();
    for (const script of content.querySelectorAll("script[type=module][src]")) await import(script.getAttribute("src"));
    dialog.dispatchEvent(new Event("dialog-shown", { bubbles: true }));
  };
  const fields = (form) => new URLSearchParams(new FormData(form));
  const getConfirmation = () => dialog.querySelector("form[method=post]");

  document.addEventListener("click", (event) => {
    const link = event.target.closest?.("a[data-dialog]");
    if (!link || event.ctrlKey || event.metaKey || event.shiftKey || event.button) return;
    event.preventDefault();
    link.closest("details.menu")?.removeAttribute("open");
    show(link.href, { form: dialog.contains(link) ? link.closest("form") : null });
  });

  document.addEventListener("submit", (event) => {
    const form = event.target;
    if (!form.matches("form[data-dialog]")) return;
    event.preventDefault();
    show(`${form.action}?${new URLSearchParams(new FormData(form, event.submitter))}`);
  });

  // Escape and a click beside the dialog may be accidents, so they ask before input is lost. Cancel does not.
  const requestClose = () => (isChanged ? askToDiscard(dialog) : dialog.close());
  dialog.addEventListener("input", (event) => {
    if (event.target.closest("form[method=post]") && !event.target.matches("[data-transient]")) isChanged = true;
  });
  dialog.addEventListener("pointerdown", (event) => {
    isPressedOutside = event.target === dialog; // a text selection that ends outside also causes a click there
  });
  dialog.addEventListener("click", (event) => {
    if (event.target === dialog && isPressedOutside) requestClose();
    if (!event.target.closest("[data-close]")) return;
    event.preventDefault();
    dialog.close();
  });
  // Browsers let a script prevent only one "cancel" event in a row, so the key is intercepted as well.
  for (const name of ["keydown", "cancel"]) {
    (name === "keydown" ? document : dialog).addEventListener(name, (event) => {
      if (!dialog.open || !isChanged || event.defaultPrevented || (name === "keydown" && event.key !== "Escape")) return;
      event.preventDefault();
      requestClose();
    });
  }
  // A page without live updates is out of date after a task.
  dialog.addEventListener("close", () => {
    const isStale = dialog.querySelector("[data-task]") && !document.querySelector("main[data-live]");
    if (isStale && !hasUnsavedInput()) location.reload();
  });

  // Reload the predicted effects when the selection changes.
  dialog.addEventListener("change", (event) => {
    const form = event.target.closest("form[data-again]");
    // A text field also reports its change when the dialog closes, or when the result of the action replaces it.
    if (!form || !dialog.open || getConfirmation().querySelector("button:disabled")) return;
    show(`${form.action}?${fields(form)}`, { form: getConfirmation(), isPreview: true });
  });

  dialog.addEventListener("submit", (event) => {
    const form = event.target;
    const chosen = event.submitter?.name ? [event.submitter.name, event.submitter.value] : null;
    event.preventDefault();
    if (form.matches("[data-again]")) {
      if (document.activeElement.matches("input")) getConfirmation().querySelector("button")?.click(); // Enter confirms
      return;
    }
    for (const button of form.querySelectorAll("button")) button.disabled = true;
    const body = fields(form);
    // The user can confirm before the preview has been reloaded, so the visible fields override their hidden copies.
    // The console starts the action only if they lead to the plan that was shown.
    for (const { name, value } of dialog.querySelectorAll("form[data-again] [name]:not([type=hidden])")) body.set(name, value);
    if (chosen) body.append(...chosen);
    if (form.method === "post") show(form.action, { body, form });
    else show(`${form.action}?${body}`, { form });
  });
}

function askToDiscard(dialog) {
  if (dialog.querySelector(".discard-question")) return dialog.querySelector(".discard-question .first").focus();
  const focused = document.activeElement;
  const create = (tag, properties) => Object.assign(document.createElement(tag), properties);
  const question = create("div", { className: "discard-question wrong more", role: "alert" });
  const keep = create("button", { type: "button", className: "first", textContent: "Keep editing" });
  const discard = create("button", { type: "button", textContent: "Discard" });
  question.append(create("b", { textContent: "Discard your input?" }), keep, discard);
  keep.addEventListener("click", () => {
    question.remove();
    focused.focus();
  });
  discard.addEventListener("click", () => dialog.close());
  dialog.querySelector("h1").after(question);
  keep.focus();
}
