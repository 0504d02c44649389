// Adds search, inline validation and the fence device test to the configuration forms, which also work without scripts.
// The server validates; this script only copies its messages into the page, so typed passwords stay in place.
import { NO_RESPONSE, postForm, reason, showFormError } from "./refusals.js";
import { markSaved } from "./unsaved.js";

const VALIDATION_DELAY_MS = 250;
const states = new WeakMap();

// `touched` names the fields whose messages are shown. `request` identifies the only response that is still wanted.
function getState(form) {
  if (!states.has(form)) states.set(form, { touched: new Set(), isSubmitted: false, request: 0, timer: 0, isBusy: false });
  return states.get(form);
}

async function post(form, extra) {
  const body = new URLSearchParams(new FormData(form));
  for (const [name, value] of Object.entries(extra)) body.set(name, value);
  const response = await postForm(form.getAttribute("action"), body);
  return { response, page: new DOMParser().parseFromString(await response.text(), "text/html") };
}

function copyContent(target, source) {
  if (target.innerHTML !== (source?.innerHTML ?? "")) target.replaceChildren(...(source?.cloneNode(true).childNodes ?? []));
}

function showMessages(form, page) {
  const { touched, isSubmitted } = getState(form);
  const sources = new Map([...page.querySelectorAll("[data-message]")].map((one) => [one.dataset.message, one]));
  for (const target of form.querySelectorAll("[data-message]")) {
    const name = target.dataset.message;
    if (name && !isSubmitted && !touched.has(name)) continue;
    copyContent(target, sources.get(name));
    const input = form.elements.namedItem(`a:${name}`);
    if (input instanceof Element) input.setAttribute("aria-invalid", Boolean(target.querySelector(".tone-bad")));
  }
  if (isSubmitted) copyContent(form.querySelector("[data-summary]"), page.querySelector("[data-summary]"));
}

async function validate(form) {
  const state = getState(form);
  const request = ++state.request;
  const { page } = await post(form, { validate: "yes" });
  if (request === state.request && page.querySelector("[data-summary]")) showMessages(form, page);
}

// Submit the form. Return the response page if it has no errors and is the same form again, otherwise null.
async function submit(form, extra) {
  const { response, page } = await post(form, extra);
  if (!page.querySelector("[data-summary]") && reason(page)) return showFormError(form, reason(page));
  if (response.redirected) {
    markSaved(form);
    getState(form).isLeaving = true;
    return location.assign(response.url);
  }
  if (!page.querySelector("[data-summary]")) return showFormError(form, `Request failed with HTTP status ${response.status}.`);
  getState(form).isSubmitted = true;
  showMessages(form, page);
  for (const error of form.querySelectorAll("details .field-message .tone-bad")) error.closest("details").open = true;
  const errors = form.querySelector("[data-summary] .wrong");
  errors?.focus();
  return errors ? null : page;
}

// Test one node at a time, so that each result appears at once and no request outlasts a proxy's timeout.
async function testFenceDevice(form) {
  const cells = [...form.querySelectorAll("tr:has(th :checked) [data-test-result]")];
  clearTestResults(form);
  if (!cells.length) await submit(form, { test: "" });
  for (const cell of cells) {
    const node = cell.dataset.testResult;
    cell.textContent = "Testing…";
    const page = await submit(form, { test: node }).finally(() => cell.replaceChildren());
    if (!page || getState(form).isChanged) return;
    copyContent(cell, page.querySelector(`[data-test-result="${CSS.escape(node)}"]`));
  }
}

function clearTestResults(form) {
  for (const cell of form.querySelectorAll("[data-test-result]")) cell.replaceChildren();
}

function showFieldsOfRule(form) {
  const rule = form.querySelector('[name="a:rule"]:checked')?.value;
  for (const field of form.querySelectorAll("[data-rules]")) field.hidden = !field.dataset.rules.split(" ").includes(rule);
}

function filterList(input) {
  const list = input.closest("[data-searchable]");
  const words = input.value.toLowerCase().split(/\s+/);
  const items = [...list.querySelectorAll("[data-item]")];
  for (const item of items) {
    const text = `${item.textContent} ${item.querySelector("[name]")?.name ?? ""}`.toLowerCase();
    item.hidden = !words.every((word) => text.includes(word));
  }
  list.querySelector("[data-no-match]").hidden = items.some((item) => !item.hidden);
}

document.addEventListener("input", ({ target }) => {
  if (target.matches("[data-search]")) filterList(target);
  else if (target.name?.startsWith("priority:") && target.value) target.closest("li").querySelector("[type=checkbox]").checked = true;
});

// Enter in a search opens the first match instead of submitting the form.
document.addEventListener("keydown", (event) => {
  if (event.key !== "Enter" || !event.target.matches("[data-search]")) return;
  event.preventDefault();
  event.target.closest("[data-searchable]").querySelector("[data-item]:not([hidden]) > a")?.click();
});

document.addEventListener("change", ({ target }) => {
  const form = target.closest("form[data-validate]");
  if (!form || !target.name) return;
  const state = getState(form);
  state.touched.add(target.closest("fieldset, .form-field, td")?.querySelector("[data-message]")?.dataset.message);
  state.isChanged = true;
  showFieldsOfRule(form);
  clearTestResults(form);
  clearTimeout(state.timer);
  if (!state.isBusy) state.timer = setTimeout(() => validate(form).catch(() => {}), VALIDATION_DELAY_MS); // submitting reports failures
});

// In the capture phase, so that the dialog does not submit the form too.
document.addEventListener("submit", async (event) => {
  const form = event.target;
  if (!form.matches("form[data-validate]")) return;
  event.preventDefault();
  event.stopPropagation();
  const state = getState(form);
  if (state.isBusy) return;
  const button = event.submitter;
  const buttons = [...form.querySelectorAll("button")];
  clearTimeout(state.timer);
  Object.assign(state, { request: state.request + 1, isBusy: true, isChanged: false });
  for (const one of buttons) one.disabled = true;
  form.querySelector(".wrong:not([data-summary] *)")?.remove();
  try {
    if (button?.name === "test") await testFenceDevice(form);
    else await submit(form, button?.name ? { [button.name]: button.value } : {});
  } catch {
    showFormError(form, NO_RESPONSE);
  }
  if (state.isLeaving) return;
  state.isBusy = false;
  for (const one of buttons) one.disabled = false;
  if (document.activeElement === document.body) button?.focus();
}, true);

// The Back button can restore a form whose buttons were disabled by its submission.
addEventListener("pageshow", (event) => {
  if (event.persisted && getState(document.querySelector("form[data-validate]") ?? document).isLeaving) location.reload();
});

for (const form of document.querySelectorAll("form[data-validate]")) showFieldsOfRule(form);
const current = document.querySelector(".agent-list [aria-current]");
if (current) current.closest("ul").scrollTop = current.offsetTop;
