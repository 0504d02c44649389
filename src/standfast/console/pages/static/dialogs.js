// Shows an action's confirmation page and its result in a dialog.
import { reason, showFormError } from "./refusals.js";
import { followTask } from "./tasks.js";
import { consoleUrl } from "./urls.js";

export function openDialogs(dialog) {
  let asked = 0;
  const show = async (address, options = {}, form = null) => {
    const number = ++asked;
    dialog.setAttribute("aria-busy", "true");
    const answer = await fetch(address, { ...options, headers: { accept: "text/html" } });
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    if (number !== asked) return; // superseded by a later request
    dialog.removeAttribute("aria-busy");
    const content = page.querySelector(".deed");
    if (!content) return location.assign(answer.url); // it is done, and leads to another page
    if (content.matches(".login")) return location.reload(); // the session has expired
    if (form && reason(page)) return showFormError(form, reason(page));
    dialog.replaceChildren(document.importNode(content, true));
    dialog.querySelector("h1").id = "dialog-title";
    if (!dialog.open) dialog.showModal();
    const task = dialog.querySelector("[data-task]");
    if (task) followTask(task);
    const first = ["[autofocus]", "input:not([type=hidden]), select", "[data-close]"];
    (first.map((one) => dialog.querySelector(one)).find(Boolean) ?? dialog).focus();
  };
  const fields = (form) => new URLSearchParams(new FormData(form));

  document.addEventListener("click", (event) => {
    const link = event.target.closest?.("a[data-dialog]");
    if (!link || event.ctrlKey || event.metaKey || event.shiftKey || event.button) return;
    event.preventDefault();
    link.closest("details.menu")?.removeAttribute("open");
    show(link.href).catch(() => location.assign(link.href));
  });

  document.addEventListener("submit", (event) => {
    const form = event.target;
    if (!form.matches("form[data-dialog]")) return;
    event.preventDefault();
    const address = `${form.action}?${new URLSearchParams(new FormData(form, event.submitter))}`;
    show(address).catch(() => location.assign(address));
  });

  dialog.addEventListener("click", (event) => {
    if (event.target !== dialog && !event.target.closest("[data-close]")) return;
    event.preventDefault();
    dialog.close();
  });

  // Reload the predicted effects when the selection changes.
  dialog.addEventListener("change", (event) => {
    const form = event.target.closest("form[data-again]");
    const { name } = event.target;
    if (form) show(`${form.action}?${fields(form)}`).then(() => dialog.querySelector(`[data-again] [name="${name}"]`)?.focus());
  });

  dialog.addEventListener("submit", (event) => {
    const form = event.target;
    const chosen = event.submitter?.name ? [event.submitter.name, event.submitter.value] : null;
    event.preventDefault();
    for (const button of form.querySelectorAll("button")) button.disabled = true;
    const body = fields(form);
    if (chosen) body.append(...chosen);
    if (form.method === "post") show(form.action, { method: "POST", body }, form).catch(() => location.assign(consoleUrl("/tasks"))); // the task may have started, so do not retry
    else show(`${form.action}?${body}`);
  });
}
