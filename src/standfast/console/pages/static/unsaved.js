// Asks before the user leaves a page on which a form[data-guard] has unsaved input.
const changed = new Set();

export const hasUnsavedInput = () => [...changed].some((form) => form.isConnected);
export const isChanged = (form) => changed.has(form);

export function guardForms() {
  // A form that the server sent back with an error holds unsaved input from the start.
  for (const error of document.querySelectorAll("form[data-guard] [data-refused]")) changed.add(error.closest("form"));
  document.addEventListener("input", (event) => {
    const form = event.target.closest("form[data-guard]");
    if (form && !event.target.matches("[data-transient]")) changed.add(form);
  });
  document.addEventListener("submit", (event) => {
    if (!event.defaultPrevented) changed.delete(event.target);
  });
  // Scripts that submit a form in the background dispatch this event once it is saved.
  document.addEventListener("form-saved", (event) => changed.delete(event.target));
  addEventListener("beforeunload", (event) => {
    if (hasUnsavedInput()) event.preventDefault();
  });
}

export function markSaved(form) {
  form.dispatchEvent(new Event("form-saved", { bubbles: true }));
}
