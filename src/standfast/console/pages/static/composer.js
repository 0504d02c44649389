// Trees of cluster.conf: a part is moved without leaving the page, by its buttons or by dragging it. Without scripts the buttons work, too.
import { morphChildren } from "./morph.js";

const composer = document.querySelector(".composer");
const token = document.body.dataset.forgeryToken;

// Submit an edit, show the result, and restore the focus to the same button of the moved element.
async function send(address, body, { way = "", name = "" } = {}) {
  composer.setAttribute("aria-busy", "true");
  const answer = await fetch(address, { method: "POST", body, headers: { accept: "text/html" } });
  const page = new DOMParser().parseFromString(await answer.text(), "text/html");
  const fresh = page.querySelector(".composer");
  composer.removeAttribute("aria-busy");
  const [result, said] = ["edit-result", "said"].map((id) => document.getElementById(id));
  result.querySelector(".wrong")?.remove();
  if (!fresh) {
    const why = page.querySelector(".dialog-content p")?.textContent ?? "Request failed.";
    showRefusal(why);
    return;
  }
  history.replaceState(null, "", answer.url);
  composer.dataset.base = fresh.dataset.base;
  morphChildren(composer, fresh);
  document.getElementById("drafts").replaceWith(document.importNode(page.getElementById("drafts"), true));
  document.getElementById("main").dispatchEvent(new CustomEvent("standfast:view")); // a live page follows its new URL
  const moved = composer.querySelector("#moved");
  const buttons = moved ? [...moved.querySelectorAll(":scope > .part .arrows button:not(:disabled)")] : [];
  const target = buttons.find((button) => way && button.value === way) ?? buttons[0] ?? composer.querySelector("h2");
  if (target.matches("h2")) target.tabIndex = -1;
  target.focus();
  target.scrollIntoView({ block: "nearest" });
  const last = document.querySelector(".pending-draft:has(form) li:last-child")?.textContent ?? "";
  said.textContent = name ? `${last}. ${describePosition(moved)}` : last;
}

// Describe an element's position for screen readers.
function describePosition(item) {
  if (!item) return "";
  const before = item.previousElementSibling?.dataset.name;
  const around = item.parentElement.closest("li")?.dataset.name;
  return [before ? `after ${before}` : "first", around ? `within ${around}` : ""].filter(Boolean).join(", ");
}

function showRefusal(why) {
  const box = document.createElement("p");
  box.className = "wrong";
  box.setAttribute("role", "alert");
  box.tabIndex = -1;
  box.textContent = why;
  document.getElementById("edit-result").append(box);
  box.focus();
}

composer.addEventListener("submit", (event) => {
  const form = event.target;
  if (!form.matches(".arrows")) return;
  event.preventDefault();
  const body = new URLSearchParams(new FormData(form));
  const button = event.submitter;
  if (button?.name) body.append(button.name, button.value);
  const name = form.closest("[data-name]")?.dataset.name ?? "";
  send(form.action, body, { way: button?.value, name }).catch(() => location.reload());
});

// Dragging: the upper part of a row means before it, the lower one after it, the middle into it.
let dragged = null;
const marks = ["drop-before", "drop-after", "drop-into"];
const unmark = () => {
  for (const item of composer.querySelectorAll(marks.map((mark) => `.${mark}`).join())) item.classList.remove(...marks);
};

function dropPlace(event) {
  const item = event.target.closest?.(".tree > li[data-around]");
  if (!dragged || !item || dragged.contains(item)) return null;
  const box = item.querySelector(":scope > .part").getBoundingClientRect();
  const height = (event.clientY - box.top) / box.height;
  return { item, mark: height < 0.3 ? "drop-before" : height > 0.7 ? "drop-after" : "drop-into" };
}

document.documentElement.classList.add("can-drag");
composer.addEventListener("dragstart", (event) => {
  if (!event.target.matches?.(".grip")) return;
  dragged = event.target.closest("li");
  dragged.classList.add("is-dragged");
  event.dataTransfer.effectAllowed = "move";
  event.dataTransfer.setData("text/plain", dragged.dataset.name);
  event.dataTransfer.setDragImage(dragged, 12, 12);
});
composer.addEventListener("dragover", (event) => {
  const place = dropPlace(event);
  unmark();
  if (!place) return;
  event.preventDefault();
  place.item.classList.add(place.mark);
});
composer.addEventListener("dragend", () => {
  dragged?.classList.remove("is-dragged");
  dragged = null;
  unmark();
});
composer.addEventListener("drop", (event) => {
  const place = dropPlace(event);
  if (!place) return;
  event.preventDefault();
  const { item, mark } = place;
  const last = [...item.querySelectorAll(":scope > .tree > li")].filter((one) => one !== dragged).at(-1);
  let before = item.dataset.before;
  if (before && before === dragged.dataset.place) before = dragged.dataset.before; // it leaves its own place first
  const into = mark === "drop-into" ? item.dataset.place : item.dataset.around;
  const after = { "drop-before": before, "drop-after": item.dataset.place, "drop-into": last?.dataset.place ?? "" }[mark];
  const body = new URLSearchParams({ forgery_token: token, base: composer.dataset.base, at: dragged.dataset.place, in: into, after });
  const name = dragged.dataset.name;
  unmark();
  send(`${composer.dataset.compose}/move`, body, { name }).catch(() => location.reload());
});
