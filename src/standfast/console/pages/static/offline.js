// Sends a chosen file as a base64 form field, which preserves its bytes.
import { showFormError } from "./refusals.js";

const BYTES_MAX = 4 * 1024 * 1024; // encoded, it must fit into a request
const form = document.getElementById("open-file");
const chooser = form.querySelector("input[type=file]");
const button = form.querySelector("button");

for (const part of form.querySelectorAll(".upload")) part.hidden = false;
chooser.addEventListener("change", () => {
  const [file] = chooser.files;
  const reject = (text) => {
    chooser.value = "";
    showFormError(form, text);
  };
  form.elements.data.value = "";
  if (!file) return;
  if (file.size > BYTES_MAX) return reject(`${file.name} is larger than 4 MiB.`);
  const reader = new FileReader();
  button.disabled = true;
  reader.onerror = () => reject(`${file.name} cannot be read.`);
  reader.onload = () => {
    form.elements.data.value = reader.result.split(",")[1] ?? "";
    button.disabled = false;
  };
  reader.readAsDataURL(file);
});
