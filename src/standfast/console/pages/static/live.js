// Follows the console: each change comes as the page's new content. When the console is silent, the page says so and turns grey.
import { morphChildren } from "./morph.js";
import { consoleUrl, currentPath } from "./urls.js";

const SILENT_MS = 8000; // the console sends a heartbeat every two seconds

export function follow(main, lost) {
  let source;
  let isGone = false;
  let heardAt = Date.now();
  const hear = () => {
    heardAt = Date.now();
    lost.hidden = true;
    document.documentElement.classList.remove("is-lost");
  };
  const showPage = (event) => {
    hear();
    const fresh = new DOMParser().parseFromString(event.data, "text/html");
    const title = fresh.querySelector("title");
    if (title) {
      document.title = title.textContent;
      title.remove();
    }
    const content = fresh.getElementById("main");
    const focused = document.activeElement;
    morphChildren(main, content);
    if (document.activeElement === document.body) focused.focus({ preventScroll: true }); // moving a row drops its focus
    main.dispatchEvent(new CustomEvent("standfast:changed"));
  };
  const showBeat = (event) => {
    hear();
    const { now, heard } = JSON.parse(event.data);
    main.dataset.now = now;
    for (const time of main.querySelectorAll("time[data-beat]")) time.dataset.at = heard[time.dataset.beat] ?? 0;
    main.dispatchEvent(new CustomEvent("standfast:beat"));
  };
  // The page no longer exists, or is forbidden. An open dialog stays, since its task may be what removed the node or cluster.
  const leave = () => {
    const dialog = document.querySelector("dialog[open]");
    if (!dialog) return location.reload(); // the reloaded page shows the error
    isGone = true;
    source.close();
    dialog.addEventListener("close", () => location.assign(consoleUrl("/")));
  };
  const listen = () => {
    if (isGone) return;
    source = new EventSource(consoleUrl(`/live${currentPath()}${location.search}`));
    source.addEventListener("page", showPage);
    source.addEventListener("beat", showBeat);
    source.addEventListener("gone", leave);
    // An expired session redirects to the login page, which closes the stream.
    source.addEventListener("error", async ({ target }) => {
      if (target.readyState === EventSource.CLOSED && (await fetch(location.href)).redirected) location.reload();
    });
  };
  listen();
  main.addEventListener("standfast:view", () => {
    source.close();
    listen();
  });
  // A browser opens six connections to one host at most, so hidden tabs release theirs.
  document.addEventListener("visibilitychange", () => {
    source.close();
    if (document.hidden) return;
    heardAt = Date.now();
    listen();
  });
  setInterval(() => {
    const silentMs = Date.now() - heardAt;
    if (document.hidden || isGone || silentMs < SILENT_MS) return;
    lost.textContent = `No response from the console for ${Math.floor(silentMs / 1000)} s. This page may be out of date.`;
    lost.hidden = false;
    document.documentElement.classList.add("is-lost");
  }, 1000);
}
