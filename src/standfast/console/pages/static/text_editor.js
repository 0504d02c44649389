// Adds line numbers and a search to the text editor, and saves in the background so that an error loses no input.
import { NO_RESPONSE, postForm, reason, showFormError } from "./refusals.js";
import { isChanged, markSaved } from "./unsaved.js";

const form = document.querySelector(".text-editor");
const area = form.elements.text;
const gutter = form.querySelector(".gutter");
const found = form.querySelector(".found");
const query = form.querySelector(".find input");
const LINE_PX = parseFloat(getComputedStyle(area).lineHeight);
let lineCount = 0;
let foundLine = 0;

const countLines = (text) => text.split("\n").length;

function align() {
  gutter.style.transform = `translateY(${-area.scrollTop}px)`;
  found.style.transform = `translate(${-area.scrollLeft}px, ${foundLine * LINE_PX - area.scrollTop}px)`;
}

function numberLines() {
  const count = countLines(area.value);
  if (count !== lineCount) gutter.textContent = Array.from({ length: count }, (_, at) => at + 1).join("\n");
  lineCount = count;
}

// A selection is invisible while the search field has the focus, so a layer behind the text marks it.
function highlight(start, end) {
  const before = area.value.slice(0, start);
  const mark = document.createElement("mark");
  mark.textContent = area.value.slice(start, end);
  found.replaceChildren(before.slice(before.lastIndexOf("\n") + 1), mark);
  foundLine = countLines(before) - 1;
  area.setSelectionRange(start, start);
  area.scrollTop = foundLine * LINE_PX - area.clientHeight / 3;
  area.scrollLeft = mark.offsetLeft + mark.offsetWidth > area.clientWidth ? mark.offsetLeft - 40 : 0;
  align();
}

// Go to the next (1) or previous (-1) match, or to the first one from the cursor on (0).
function search(step) {
  const pattern = new RegExp(query.value.replace(/[.*+?^${}()|[\]\\]/g, "\\$&"), "gi");
  const starts = query.value ? Array.from(area.value.matchAll(pattern), (match) => match.index) : [];
  const cursor = area.selectionStart;
  const at = step < 0 ? starts.findLastIndex((start) => start < cursor) : starts.findIndex((start) => start >= cursor + step);
  const index = at >= 0 ? at : step < 0 ? starts.length - 1 : 0;
  found.replaceChildren();
  if (starts.length) highlight(starts[index], starts[index] + query.value.length);
  const result = starts.length ? `${index + 1} of ${starts.length}, line ${foundLine + 1}` : "No matches";
  form.querySelector("output").textContent = query.value ? result : "";
}

function showLine(number) {
  const lines = area.value.split("\n");
  if (!(number >= 1 && number <= lines.length)) return;
  const start = lines.slice(0, number - 1).reduce((sum, line) => sum + line.length + 1, 0);
  highlight(start, start + lines[number - 1].length);
  area.scrollLeft = 0;
  area.focus();
}

async function save(next, target) {
  const body = new URLSearchParams(new FormData(form));
  body.set("next", next);
  for (const button of form.querySelectorAll("button")) button.disabled = true;
  const answer = await postForm(form.action, body, { redirect: "manual" });
  if (answer.type === "opaqueredirect") {
    markSaved(form);
    for (const button of form.querySelectorAll("button")) button.disabled = false;
    return location.assign(target);
  }
  const page = new DOMParser().parseFromString(await answer.text(), "text/html");
  form.elements.seen.value = page.querySelector("[name=seen]")?.value ?? form.elements.seen.value;
  const why = reason(page) || NO_RESPONSE;
  showLine(Number(why.match(/(?:cluster\.conf:|: line )(\d+)/)?.[1]));
  showFormError(form, why);
}

gutter.hidden = form.querySelector(".find").hidden = false;
numberLines();
showLine(Number(location.hash.match(/^#line-(\d+)$/)?.[1]));
area.addEventListener("scroll", align);
area.addEventListener("input", () => {
  found.replaceChildren();
  numberLines();
});
query.addEventListener("input", () => search(0));
query.addEventListener("keydown", (event) => {
  if (event.key !== "Enter") return;
  event.preventDefault();
  search(event.shiftKey ? -1 : 1);
});
for (const button of form.querySelectorAll("[data-step]")) button.addEventListener("click", () => search(Number(button.dataset.step)));

form.addEventListener("submit", (event) => {
  event.preventDefault();
  const next = event.submitter?.value ?? "";
  save(next, next ? form.action : new URL("plan", form.action)).catch(() => showFormError(form, NO_RESPONSE));
});

// The editor's other tabs show the same draft, so the text is saved on the way there.
document.querySelector(".composer nav").addEventListener("click", (event) => {
  const link = event.target.closest("a[data-page]");
  if (!link || !isChanged(form) || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  save(link.dataset.page, link.href).catch(() => showFormError(form, NO_RESPONSE));
});
