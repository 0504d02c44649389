// Updates relative times such as "5 s ago" by the console's clock, in the same format as template_functions.py.
const LENGTHS = [[86400, "d"], [3600, "h"], [60, "min"]];

export function ago(ms) {
  const seconds = Math.floor(Math.max(0, ms) / 1000);
  if (seconds < 2) return "just now";
  for (const [length, word] of LENGTHS) {
    if (seconds >= 2 * length) return `${Math.floor(seconds / length)} ${word} ago`;
  }
  return `${seconds} s ago`;
}

// Show a timestamp in the browser's time zone, with the date unless it is today.
function showLocalTime(time) {
  const at = new Date(Number(time.dataset.clock));
  const isToday = at.toDateString() === new Date().toDateString();
  const clock = at.toLocaleTimeString([], { hour12: false });
  time.textContent = isToday ? clock : `${at.toLocaleDateString([], { day: "numeric", month: "short" })} ${clock}`;
  delete time.dataset.clock;
}

function describeTimeZone() {
  const format = new Intl.DateTimeFormat("en", { timeZoneName: "shortOffset" });
  const offset = format.formatToParts().find(({ type }) => type === "timeZoneName").value.replace("GMT", "UTC");
  const name = format.resolvedOptions().timeZone;
  return name === "UTC" ? name : `${name} (${offset})`;
}

export function updateRelativeTimes(main) {
  for (const label of document.querySelectorAll("[data-zone]")) label.textContent = describeTimeZone();
  const clocks = new Map(); // offset of the console's clock from the browser's
  const lead = () => {
    const now = main.dataset.now;
    if (!clocks.has(now)) {
      clocks.clear();
      clocks.set(now, Number(now) - Date.now());
    }
    return clocks.get(now);
  };
  const tell = () => {
    for (const time of document.querySelectorAll("[data-clock]")) showLocalTime(time);
    const now = Date.now() + lead();
    for (const time of document.querySelectorAll("time.age")) {
      const word = time.dataset.word ?? "";
      const at = Number(time.dataset.at);
      const text = word + (at ? ago(now - at) : "never");
      if (time.textContent !== text) time.textContent = text;
    }
  };
  tell();
  setInterval(tell, 1000);
  main.addEventListener("standfast:beat", tell);
}
