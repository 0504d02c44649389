// Loads slow sections in the background, immediately or on a click. Without scripts the links lead to pages.
export function loadParts(main) {
  const latest = new WeakMap(); // the last request for each place; an earlier one may be answered later
  const load = async (place, address, isClicked = false) => {
    const request = fetch(address, { headers: { accept: "text/html" } }).then((answer) => answer.text());
    latest.set(place, request);
    place.setAttribute("aria-busy", "true");
    try {
      const page = new DOMParser().parseFromString(await request, "text/html");
      if (latest.get(place) !== request) return;
      const found = page.querySelector(".loaded");
      if (found) place.replaceChildren(document.importNode(found, true));
      else if (isClicked) location.assign(address); // its own page shows the error
    } catch {
      shown.delete(place.closest("section")); // the console is unreachable; retry at the next change
    } finally {
      if (latest.get(place) === request) place.removeAttribute("aria-busy");
      main.dispatchEvent(new CustomEvent("standfast:beat"));
    }
  };
  const shown = new WeakMap();
  const loadAll = () => {
    for (const section of main.querySelectorAll("section[data-load]")) {
      if (shown.get(section) === section.dataset.state) continue; // still up to date
      shown.set(section, section.dataset.state);
      load(section.querySelector("[data-kept]"), section.dataset.load);
    }
  };
  main.addEventListener("click", (event) => {
    const link = event.target.closest("a[data-inline]");
    if (!link || event.ctrlKey || event.metaKey || event.shiftKey || event.button) return;
    event.preventDefault();
    load(link.closest("[data-kept]"), link.href, true);
  });
  main.addEventListener("standfast:changed", loadAll);
  loadAll();
}
