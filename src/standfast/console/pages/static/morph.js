// Patches the DOM in place, preserving focus, open menus, input and colour transitions.
const KEPT = new Set(["open", "value", "hidden"]); // changed by the user

const isKept = (element, name) => KEPT.has(name) && element.type !== "hidden";

// Siblings with the same identity are paired in order, so an element survives when others come and go before it.
const getIdentity = (one) =>
  `${one.nodeName} ${one.dataset.key || one.getAttribute("id") || one.getAttribute("aria-labelledby") || one.classList[0]}`;

// Returns the old child for each fresh child that has one, and removes the other old children.
function pairChildren(old, fresh) {
  const unused = new Map();
  for (const child of [...old.children].reverse()) {
    const identity = getIdentity(child);
    if (!unused.has(identity)) unused.set(identity, []);
    unused.get(identity).push(child);
  }
  const pairs = new Map([...fresh.children].map((child) => [child, unused.get(getIdentity(child))?.pop()]));
  for (const child of [...unused.values()].flat()) child.remove();
  return pairs;
}

function morph(old, fresh) {
  if (old.nodeType !== Node.ELEMENT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  if (old.hasAttribute("data-kept")) return; // it is filled by scripts
  if (old.matches("time.age") && (fresh.dataset.beat || fresh.dataset.at === old.dataset.at)) return; // ages.js updates it
  for (const { name, value } of fresh.attributes) {
    if (!isKept(old, name) && old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  for (const { name } of [...old.attributes]) {
    if (!isKept(old, name) && !fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  morphChildren(old, fresh);
}

export function morphChildren(old, fresh) {
  const pairs = pairChildren(old, fresh);
  let place = old.firstChild;
  const removePlace = () => {
    const next = place.nextSibling;
    place.remove();
    place = next;
  };
  for (const wanted of [...fresh.childNodes]) {
    const found = pairs.has(wanted) ? pairs.get(wanted) : place?.nodeType === wanted.nodeType && place;
    if (!found) {
      old.insertBefore(document.importNode(wanted, true), place);
      continue;
    }
    while (place !== found && place.nodeType !== Node.ELEMENT_NODE) removePlace(); // a move would lose the focus
    if (found === place) place = place.nextSibling;
    else old.insertBefore(found, place);
    morph(found, wanted);
  }
  while (place) removePlace();
}
