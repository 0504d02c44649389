// Appends a task's live output to the page and shows its result.
import { consoleUrl } from "./urls.js";

export function followTask(task, isBrief = false) {
  const output = task.querySelector(".output");
  const looks = JSON.parse(task.dataset.looks);
  const source = new EventSource(consoleUrl(`/api/tasks/${task.dataset.task}/events?since=${task.dataset.since}`));
  let next = Number(task.dataset.since);
  source.addEventListener("printed", (event) => {
    if (!task.isConnected) return source.close(); // its dialog was closed
    const piece = JSON.parse(event.data);
    if (piece.place < next) return; // a stream that reconnects repeats the output
    next = piece.place + 1;
    const isAtEnd = output.scrollHeight - output.scrollTop - output.clientHeight < 40;
    const span = document.createElement("span");
    span.textContent = piece.text.replace(/^\[(  OK  |FAILED)\]\n/gm, ""); // the verdict replaces these init script markers
    if (piece.is_error) span.className = "error";
    output.append(span);
    if (isAtEnd) output.scrollTop = output.scrollHeight;
  });
  source.addEventListener("task", (event) => {
    const now = JSON.parse(event.data);
    showSteps(task.querySelector(".stages"), now.steps, looks);
    const { tone, word } = looks[now.state];
    const why = now.text ? `: ${now.text}` : now.status ? ` (exit status ${now.status})` : "";
    const verdict = task.querySelector(".verdict");
    verdict.className = `verdict tone-${tone}`;
    verdict.querySelector("use").setAttribute("href", `#s-${tone}`);
    verdict.querySelector("span").textContent = word + why;
    task.querySelector("[data-resume]")?.toggleAttribute("hidden", ["running", "done"].includes(now.state));
    if (now.state !== "running" || now.cancelled_by) task.querySelector("[data-cancel]")?.remove();
    // After a start, stop or move without warnings, the page behind the dialog shows the result.
    if (now.state === "done" && isBrief && !output.querySelector(".error")) output.closest("details").open = false;
    if (now.state !== "running") source.close();
  });
}

function showSteps(list, steps, looks) {
  list.hidden = !steps.length;
  list.replaceChildren(
    ...steps.map((step) => {
      const tone = step.state ? looks[step.state].tone : "off";
      const item = document.createElement("li");
      const symbol = document.createElementNS("http://www.w3.org/2000/svg", "svg");
      symbol.setAttribute("class", `symbol tone-${tone}`);
      symbol.setAttribute("aria-hidden", "true");
      const use = document.createElementNS("http://www.w3.org/2000/svg", "use");
      use.setAttribute("href", `#s-${tone}`);
      symbol.append(use);
      const node = document.createElement("b");
      node.textContent = step.node;
      const text = document.createElement("span");
      text.append(node, ` ${step.what}${step.text ? `: ${step.text}` : ""}`);
      item.append(symbol, text);
      return item;
    }),
  );
}
