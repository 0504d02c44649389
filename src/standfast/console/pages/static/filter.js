// Applies filters, sorting and forecasts to a live page without reloading it. The URL always describes the view.
const TYPING_MS = 200;

export function enableFilters(main) {
  if (!main.hasAttribute("data-live")) return;
  document.documentElement.classList.add("can-filter");
  const showView = (url) => {
    history.replaceState(null, "", url);
    main.dispatchEvent(new CustomEvent("standfast:view"));
  };
  let timer;
  const applyFilter = (event, delayMs) => {
    const form = event.target.closest("form[data-filter]");
    if (!form) return;
    event.preventDefault();
    clearTimeout(timer);
    timer = setTimeout(() => showView(`?${new URLSearchParams([...new FormData(form)].filter(([, value]) => value))}`), delayMs);
  };
  main.addEventListener("input", (event) => applyFilter(event, TYPING_MS));
  main.addEventListener("change", (event) => event.target.matches("select") && applyFilter(event, 0));
  main.addEventListener("submit", (event) => applyFilter(event, 0));
  main.addEventListener("click", (event) => {
    if (event.ctrlKey || event.metaKey || event.shiftKey || event.button) return;
    // A click on a node's card acts like its forecast link.
    const isOnCard = !event.target.closest("a, .menu") && getSelection().isCollapsed;
    const link = event.target.closest("a[data-view]") ?? (isOnCard && event.target.closest(".node-card")?.querySelector("a[data-view]"));
    if (!link) return;
    event.preventDefault();
    showView(link.pathname + link.search);
  });
}
