// Shows the error above a rejected form and keeps its input.
import { markSaved } from "./unsaved.js";
import { consoleUrl } from "./urls.js";

export const NO_RESPONSE = "The console did not respond. The request may or may not have been applied.";

// Submit form fields. If the user has signed in again in another tab, repeat the request with the new CSRF token.
export async function postForm(address, body, options = {}) {
  const post = () => fetch(address, { ...options, method: "POST", body, headers: { accept: "text/html" } });
  const answer = await post();
  if (answer.status !== 403) return answer;
  const me = await (await fetch(consoleUrl("/api/me"))).json();
  const isSameUser = me.account === document.querySelector(".who .user")?.textContent.trim();
  if (!isSameUser || me.forgery_token === body.get("forgery_token")) return answer;
  body.set("forgery_token", me.forgery_token);
  return post();
}

export function showFormError(form, text) {
  form.querySelector(".wrong")?.remove();
  const why = document.createElement("div");
  why.className = "wrong";
  why.setAttribute("role", "alert");
  why.tabIndex = -1;
  why.textContent = text;
  const heading = form.querySelector("h1, h2");
  if (heading) heading.after(why);
  else form.prepend(why);
  for (const button of form.querySelectorAll("button")) button.disabled = false;
  why.focus();
}

// Submit full-page forms in the background, and navigate only on success.
export function submitFormsInPlace(main) {
  const send = async (form, body) => {
    const answer = await postForm(form.action, body);
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    const why = reason(page);
    if (why) return showFormError(form, why);
    markSaved(form);
    if (form.dataset.stay !== "show") return location.assign(answer.url);
    main.replaceChildren(...page.getElementById("main").childNodes); // the response cannot be loaded again
    main.focus();
    scrollTo(0, 0);
  };
  main.addEventListener("submit", (event) => {
    const form = event.target;
    if (!form.matches("form[data-stay]")) return;
    event.preventDefault();
    const body = new URLSearchParams(new FormData(form, event.submitter));
    for (const button of form.querySelectorAll("button")) button.disabled = true;
    send(form, body).catch(() => showFormError(form, NO_RESPONSE));
  });
}

// Return the error message of a response page, or "".
export function reason(page) {
  const refusal = page.querySelector("[data-refused] [data-why]");
  if (refusal?.parentElement.dataset.code === "signed-out") return "Your session has expired. Sign in again in another tab, then submit this form again.";
  return refusal ? `Request failed: ${refusal.textContent}` : "";
}
