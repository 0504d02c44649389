"""A real browser without a screen, driven through a pair of pipes.

Source: Chrome DevTools Protocol, "--remote-debugging-pipe": JSON messages, each ended by a NUL, on descriptors 3 and 4.
"""

import base64
import fcntl
import json
import os
import select
import shutil
import signal
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from time import monotonic
from typing import Any

PROGRAM = shutil.which("chromium") or ""
ANSWER_S_MAX = 30.0
PASSWORD = "the first password"
_OPTIONS = (
    "--headless=new",
    "--no-sandbox",  # it runs as root here, and sees only our own console
    "--disable-gpu",
    "--disable-dev-shm-usage",
    "--disable-background-networking",
    "--disable-component-update",
    "--no-first-run",
    "--hide-scrollbars",
    "--ignore-certificate-errors",  # the console's certificate is its own
    "--remote-debugging-pipe",
)


_LOOK_MS = 3000  # after this, the page is asked anew


class PageError(Exception):
    """A script on the page has failed, or the browser refuses."""


class Chromium:
    """One page of a running browser. `complaints` are errors of scripts, and what the page's own policy has refused."""

    def __init__(self, to_browser: int, from_browser: int) -> None:
        self.complaints: list[str] = []
        self.answer_s_max = ANSWER_S_MAX
        self._to, self._from = to_browser, from_browser
        self._rest = b""
        self._count = 0
        self._session = ""
        target = self._call("Target.createTarget", url="about:blank")["targetId"]
        self._session = self._call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for part in ("Page", "Runtime", "Log"):
            self._call(f"{part}.enable")

    def show(self, width: int, height: int, *, is_dark: bool = False, is_touched: bool = False) -> None:
        """Have a screen of this size, with this taste."""
        self._call(
            "Emulation.setDeviceMetricsOverride",
            width=width, height=height, deviceScaleFactor=1, mobile=is_touched,
        )  # fmt: skip
        scheme = {"name": "prefers-color-scheme", "value": "dark" if is_dark else "light"}
        self._call("Emulation.setEmulatedMedia", features=[scheme])

    def open(self, address: str) -> None:
        """Go to a page, and wait until its scripts have run."""
        self._call("Page.navigate", url=address)
        self.until("location.href !== 'about:blank'")

    def run(self, script: str) -> Any:
        """Return the value of an expression, or what it promises; raises PageError."""
        answer = self._call("Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True)
        if found := answer.get("exceptionDetails"):
            raise PageError(found.get("exception", {}).get("description") or found["text"])
        return answer["result"].get("value")

    def until(self, condition: str, within_s: float = ANSWER_S_MAX) -> None:
        """Wait until an expression is true of a page that is whole: of one that still comes, the rest may be missing."""
        deadline = monotonic() + within_s
        script = f"""new Promise((done) => {{
          const end = Date.now() + {_LOOK_MS};
          const look = () => {{
            if (document.readyState === "complete" && ({condition})) done(true);
            else if (Date.now() > end) done(false);
            else setTimeout(look, 10);
          }};
          look();
        }})"""
        while monotonic() < deadline:
            try:
                if self.run(script):
                    return
            except PageError as failure:  # the page was left meanwhile, and another one comes
                if "context" not in str(failure) and "navigated" not in str(failure):
                    raise
        raise AssertionError(f"the page has not come to: {condition}\n{self.run('document.body.innerText')}")

    def click(self, selector: str) -> None:
        """Click the first element that fits."""
        self.run(f"document.querySelector({json.dumps(selector)}).click()")

    def press(self, text: str, part: str = "", within_s: float = ANSWER_S_MAX) -> None:
        """Click what has this text, as a person would: it has to be seen, and in the dialog where one is open.

        `part`: it is within this one. A person also waits for the preview of a dialog.
        """
        script = f"""((text, part) => {{
          const place = document.querySelector("dialog[open]") ?? document;
          if (place.matches?.("[aria-busy]")) return undefined;
          const all = part ? [...place.querySelectorAll(part)] : [place];
          return all.flatMap((one) => [...one.querySelectorAll("a, button, summary, label")]).find((one) =>
            one.checkVisibility() && !one.disabled && (one.innerText ?? "").trim().replace(/\\s+/g, " ") === text);
        }})({json.dumps(text)}, {json.dumps(part)})"""
        # It may be found on a page that is just being left: then it is looked for on the next one.
        self.until(script, within_s)
        while not self.run(f"((found) => (found?.click(), Boolean(found)))({script})"):
            self.until(script, within_s)

    def type_in(self, fields: Mapping[str, str]) -> None:
        """Fill fields by their names, or choose in them."""
        for name, value in fields.items():
            selector = json.dumps(f'[name="{name}"]')
            field = f"(document.querySelector('dialog[open]') ?? document).querySelector({selector})"
            self.until(field)
            self.run(f"""((field, value) => {{
              field.value = value;
              field.dispatchEvent(new Event("change", {{ bubbles: true }}));
            }})({field}, {json.dumps(value)})""")

    def insert_text(self, selector: str, text: str) -> None:
        """Type into a field at its cursor."""
        field = f"document.querySelector({json.dumps(selector)})"
        self.until(field)
        self.run(f"{field}.focus()")
        self._call("Input.insertText", text=text)

    def drag(self, start: Sequence[float], end: Sequence[float]) -> None:
        """Press the mouse button at one point, and release it at another."""
        for kind, (x, y) in (("mousePressed", start), ("mouseMoved", end), ("mouseReleased", end)):
            self._call("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=1)

    def press_escape(self) -> None:
        """Press and release the Escape key."""
        for kind in ("keyDown", "keyUp"):
            self._call("Input.dispatchKeyEvent", type=kind, key="Escape", windowsVirtualKeyCode=27)

    def sign_in(self, login_url: str) -> None:
        """Use a one-time login URL, and choose PASSWORD if the account has none."""
        self.open(login_url)
        self.until("document.querySelector('form.login')")
        if self.run("Boolean(document.querySelector('[name=new]'))"):
            self.type_in({"new": PASSWORD, "repeat": PASSWORD})
        self.press("Sign in")
        self.until("!document.querySelector('form.login')")

    def press_key(self, key: str) -> None:
        """Press and release Tab or Enter."""
        code, text = {"Tab": (9, ""), "Enter": (13, "\r")}[key]
        self._call("Input.dispatchKeyEvent", type="keyDown", key=key, windowsVirtualKeyCode=code, text=text)
        self._call("Input.dispatchKeyEvent", type="keyUp", key=key, windowsVirtualKeyCode=code)

    def block_urls(self, *patterns: str) -> None:
        """Refuse to load these URLs, in which "*" matches anything, instead of those blocked before."""
        self._call("Network.enable")
        self._call("Network.setBlockedURLs", urls=patterns)

    @contextmanager
    def delay_responses(self, latency_ms: int) -> Iterator[None]:
        """Emulate a slow link during the block."""
        unlimited = {"offline": False, "downloadThroughput": -1, "uploadThroughput": -1}
        self._call("Network.enable")
        self._call("Network.emulateNetworkConditions", latency=latency_ms, **unlimited)
        try:
            yield
        finally:
            self._call("Network.emulateNetworkConditions", latency=0, **unlimited)

    def forget_cookies(self) -> None:
        """Lose the session."""
        self._call("Network.clearBrowserCookies")

    def picture(self, path: Path, *, is_whole: bool = True) -> None:
        """Keep what is seen as a PNG file."""
        answer = self._call("Page.captureScreenshot", format="png", captureBeyondViewport=is_whole)
        path.write_bytes(base64.b64decode(answer["data"]))

    def end(self) -> None:
        """Have the browser end, which removes its folders in /tmp then."""
        self._session = ""
        with suppress(AssertionError):  # it may be gone before it has answered
            self._call("Browser.close")

    def _call(self, method: str, **parameters: object) -> dict[str, Any]:
        self._count += 1
        session = {"sessionId": self._session} if self._session else {}
        message = {"id": self._count, "method": method, "params": parameters, **session}
        rest = json.dumps(message).encode() + b"\0"
        while rest:  # a signal cuts a long write short
            rest = rest[os.write(self._to, rest) :]
        while True:
            answer = self._hear()
            if answer.get("id") == self._count:
                if "error" in answer:
                    raise PageError(answer["error"]["message"])
                return dict(answer["result"])
            self._note(answer)

    def _note(self, event: dict[str, Any]) -> None:
        match event.get("method"):
            case "Runtime.exceptionThrown":
                self.complaints.append(str(event["params"]["exceptionDetails"]))
            case "Log.entryAdded" if event["params"]["entry"]["level"] == "error":
                entry = event["params"]["entry"]
                self.complaints.append(f"{entry['text']} {entry.get('url', '')}")

    def _hear(self) -> dict[str, Any]:
        while b"\0" not in self._rest:
            if not select.select([self._from], [], [], self.answer_s_max)[0]:
                raise AssertionError("the browser is silent")
            data = os.read(self._from, 1 << 20)
            assert data, "the browser has ended"
            self._rest += data
        line, _, self._rest = self._rest.partition(b"\0")
        return dict(json.loads(line))


@contextmanager
def running_chromium(folder: Path, within: Sequence[str] = ()) -> Iterator[Chromium]:
    """Start a browser with nothing in it, and end it with all its processes; `within`: words before its command."""
    pipes = [*os.pipe(), *os.pipe()]
    high = [fcntl.fcntl(end, fcntl.F_DUPFD_CLOEXEC, 10) for end in pipes]  # none is 3 or 4 itself
    for end in pipes:
        os.close(end)
    browser_in, to_browser, from_browser, browser_out = high
    command = (*within, PROGRAM, *_OPTIONS, f"--user-data-dir={folder}")
    pid = os.posix_spawnp(
        command[0],
        command,
        {**os.environ, "HOME": str(folder)},
        file_actions=[
            (os.POSIX_SPAWN_DUP2, browser_in, 3),
            (os.POSIX_SPAWN_DUP2, browser_out, 4),
            (os.POSIX_SPAWN_OPEN, 2, "/dev/null", os.O_WRONLY, 0),
        ],
        setpgroup=0,  # some builds of Python lack the option setsid
    )
    os.close(browser_in)
    os.close(browser_out)
    try:
        browser = Chromium(to_browser, from_browser)
        yield browser
        browser.end()
        os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    finally:
        os.close(to_browser)
        os.close(from_browser)
        with suppress(ProcessLookupError):
            os.killpg(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
