// Keeps the logs of a service up to date while "Follow" is ticked and the page is visible.
import { morphChildren } from "./morph.js";

const INTERVAL_MS = 3000;
const FOLLOW_MS_MAX = 15 * 60_000; // each request extends the session, which must expire on an unattended screen

export function followLogs(checkbox, lines) {
  let since = Date.now();
  checkbox.parentElement.hidden = false;
  checkbox.addEventListener("change", () => (since = Date.now()));
  const isBeingRead = () => !getSelection().isCollapsed || [...lines.querySelectorAll("pre")].some((log) => log.scrollTop < -1);
  const refresh = async () => {
    if (Date.now() - since > FOLLOW_MS_MAX) checkbox.checked = false;
    if (checkbox.checked && !document.hidden && !isBeingRead()) {
      const page = await fetch(location.href, { headers: { accept: "text/html" } })
        .then((answer) => answer.text())
        .catch(() => "");
      const fresh = new DOMParser().parseFromString(page, "text/html").getElementById(lines.id);
      if (fresh) morphChildren(lines, fresh);
      else checkbox.checked = false; // the session has ended, or the console is unreachable
    }
    setTimeout(refresh, INTERVAL_MS);
  };
  setTimeout(refresh, INTERVAL_MS);
}
