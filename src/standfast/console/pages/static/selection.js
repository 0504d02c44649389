// The checkboxes of a table: select a page, a range (with Shift) or everything that matches, and count the selection.
export function enableSelection(main) {
  const rows = () => [...main.querySelectorAll("tbody input[form=several]")];
  const allBox = () => main.querySelector("#several [name=all]");
  const update = () => {
    const label = main.querySelector("[data-selected]");
    if (!label) return;
    const boxes = rows();
    if (allBox().checked) for (const box of boxes) box.checked = true;
    const ticked = boxes.filter((box) => box.checked).length;
    const count = allBox().checked ? Number(allBox().dataset.count) : ticked;
    const text = count ? `${count} selected` : "";
    if (label.textContent !== text) label.textContent = text;
    for (const button of label.closest("form").querySelectorAll("button")) button.disabled = !count;
    const pageBox = main.querySelector("[data-select-page]");
    pageBox.checked = ticked === boxes.length;
    pageBox.indeterminate = ticked > 0 && ticked < boxes.length;
  };
  let previous;
  main.addEventListener("click", ({ target, shiftKey }) => {
    if (!target.matches("input[type=checkbox]") || !allBox()) return;
    const boxes = rows();
    let changed = boxes;
    if (boxes.includes(target)) {
      const ends = [target, shiftKey && boxes.includes(previous) ? previous : target].map((box) => boxes.indexOf(box));
      changed = boxes.slice(Math.min(...ends), Math.max(...ends) + 1);
      previous = target;
    }
    for (const box of changed) box.checked = target.checked;
    if (target !== allBox()) allBox().checked = false;
    update();
  });
  // "All matching" must not spread to the rows of another filter.
  main.addEventListener("standfast:view", () => {
    if (allBox()?.checked) for (const box of [allBox(), ...rows()]) box.checked = false;
    update();
  });
  main.addEventListener("standfast:changed", update);
  update();
}
