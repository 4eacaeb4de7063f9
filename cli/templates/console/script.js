// Keeps a page of the console current: asks for the same URL again, and changes only what differs, so that the scroll position, the
// focus and open sections stay. The server decides everything that is shown.

/** Times in milliseconds. A pause and an overdue response together stay below the five seconds in which a lost connection must show. */
const PAUSE = 1000;
const OVERDUE = 3000;
const GIVE_UP = 15000;
const TYPING = 200;
const OUTCOME = 10000;

/** @param {string} id */
const element = (id) => /** @type {HTMLElement} */ (document.getElementById(id));
const page = element("page");
const age = element("age");
const lost = element("lost");
const outcome = element("outcome");

/** When the oldest data on the page was read. */
let readAt = Date.now() - Number(age.dataset.milliseconds);
let etag = "";
/** @type {AbortController | undefined} */
let polling;
let nextPoll = 0;
let outcomeEnds = 0;
let isSending = false;
/** The digest that this page has approved. */
let approved = "";

/**
 * Returns the children of a node by what tells each from its siblings: an id or a key, and otherwise its place among those of its type.
 * @param {Node} parent
 * @returns {Map<string, ChildNode>}
 */
function childrenByKey(parent) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  const children = new Map();
  for (const child of parent.childNodes) {
    const own = child instanceof Element ? child.id || child.getAttribute("data-key") || child.getAttribute("data-c") : "";
    const key = `${child.nodeName} ${own ?? ""}`;
    const count = counts.get(key) ?? 0;
    counts.set(key, count + 1);
    children.set(`${key} ${count}`, child);
  }
  return children;
}

/**
 * @param {Element} shown
 * @param {Element} fresh
 */
function updateAttributes(shown, fresh) {
  for (const name of new Set([...shown.getAttributeNames(), ...fresh.getAttributeNames()])) {
    // Once a section is on the screen, only the user opens or closes it.
    if (name === "open") continue;

    const value = fresh.getAttribute(name);
    if (value === null) shown.removeAttribute(name);
    else if (value !== shown.getAttribute(name)) shown.setAttribute(name, value);
  }
}

/**
 * @param {Element} shown
 * @param {Element} fresh
 */
function updateChildren(shown, fresh) {
  const existing = childrenByKey(shown);
  const wanted = childrenByKey(fresh);
  for (const [key, child] of existing) {
    if (!wanted.has(key)) child.remove();
  }

  // Text between the elements is moved around them, since an element that is moved loses its scroll position.
  let place = shown.firstChild;
  for (const [key, freshChild] of wanted) {
    const child = existing.get(key) ?? freshChild;
    while (child instanceof Element && child.parentNode === shown && place instanceof Text) {
      const text = place;
      place = place.nextSibling;
      text.remove();
    }

    if (child === place) place = place.nextSibling;
    else shown.insertBefore(child, place);
    if (child !== freshChild) update(child, freshChild);
  }
}

/**
 * @param {ChildNode} shown
 * @param {ChildNode} fresh
 */
function update(shown, fresh) {
  if (!(shown instanceof HTMLElement || shown instanceof SVGElement) || !(fresh instanceof Element)) {
    if (shown.nodeValue !== fresh.nodeValue) shown.nodeValue = fresh.nodeValue;
  } else if (shown.id === "approval" && isOutdated(shown.dataset.digest, fresh.getAttribute("data-digest"))) {
    hold(shown);
  } else if (!shown.isEqualNode(fresh)) {
    updateAttributes(shown, fresh);
    updateChildren(shown, fresh);
  }
}

/**
 * Reports whether the diff on the screen has to stay although it is no longer the current one. Another diff in its place could be
 * approved by somebody who has read only the first.
 * @param {string | undefined} shown
 * @param {string | null} current
 */
function isOutdated(shown, current) {
  const hasGoneOnAsAsked = current === null && shown === approved;
  return shown !== undefined && shown !== current && !hasGoneOnAsAsked;
}

/** @param {Element} approval */
function hold(approval) {
  approval.classList.add("held");
  approval.querySelector(".outdated")?.removeAttribute("hidden");
  approval.querySelector("button")?.setAttribute("disabled", "");
}

/** @param {Document} fresh */
function show(fresh) {
  const focused = document.activeElement;
  updateChildren(page, /** @type {Element} */ (fresh.getElementById("page")));
  document.title = fresh.title;

  // An element that has changed its place has lost the focus.
  if (focused !== document.activeElement && (focused instanceof HTMLElement || focused instanceof SVGElement)) {
    focused.focus({ preventScroll: true });
  }
}

/** @param {string} why Empty if the connection works. */
function showLoss(why) {
  const text = why && `${why} What you see may be out of date.`;
  if (lost.textContent !== text) lost.textContent = text;
  lost.hidden = !why;
  document.body.classList.toggle("lost", why !== "");
}

/**
 * @param {string} text
 * @param {boolean} hasSucceeded
 */
function showOutcome(text, hasSucceeded) {
  outcome.textContent = text;
  outcome.className = hasSucceeded ? "notice good" : "notice bad";
  outcome.hidden = false;

  // A refusal stays until the next action, so that it is not missed.
  clearTimeout(outcomeEnds);
  if (hasSucceeded) outcomeEnds = setTimeout(() => (outcome.hidden = true), OUTCOME);
}

/**
 * @param {Response} response
 * @param {string} body
 */
function take(response, body) {
  const dataAge = response.headers.get("switchyard-age");
  if (dataAge === null) {
    // The response is not a page: the console has refused the browser, or a proxy has answered in its place.
    const isRefusal = [401, 403].includes(response.status) || response.type === "opaqueredirect";
    if (isRefusal) page.replaceChildren();
    etag = "";
    showLoss(isRefusal ? "This browser is no longer signed in; load the page again." : "The connection to the console is lost.");
    return;
  }

  const fresh = new DOMParser().parseFromString(body, "text/html");
  if (response.status === 503) {
    showLoss(fresh.getElementById("problem")?.textContent ?? "");
    return;
  }

  if (response.status !== 304) show(fresh);
  etag = response.headers.get("etag") ?? "";
  readAt = Date.now() - Number(dataAge);
  showLoss("");
}

/** Asks for the page now, in place of a request in progress, and again after a pause. A hidden tab asks for nothing. */
async function poll() {
  clearTimeout(nextPoll);
  polling?.abort();
  if (document.hidden) return;

  const own = new AbortController();
  polling = own;
  const overdue = setTimeout(() => showLoss("The connection to the console is lost, or it does not answer."), OVERDUE);
  try {
    const signal = AbortSignal.any([own.signal, AbortSignal.timeout(GIVE_UP)]);
    const response = await fetch(location.href, { headers: etag ? { "if-none-match": etag } : {}, redirect: "manual", signal });
    take(response, await response.text());
  } catch {
    if (own.signal.aborted) return;
    showLoss("The connection to the console is lost.");
  } finally {
    clearTimeout(overdue);
  }

  showAge();
  nextPoll = setTimeout(poll, PAUSE);
}

function showAge() {
  const seconds = Math.max(0, Math.floor((Date.now() - readAt) / 1000));
  age.textContent = seconds < 120 ? `${seconds} s old` : `${Math.floor(seconds / 60)} min old`;
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} submitter
 */
function fieldsOf(form, submitter) {
  const fields = [...new FormData(form, submitter)].filter(([, value]) => value !== "");
  return new URLSearchParams(fields.map(([name, value]) => [name, String(value)]));
}

/**
 * Sends an order, and stays on the page.
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} submitter
 */
async function send(form, submitter) {
  if (isSending) return;
  isSending = true;

  const body = fieldsOf(form, submitter);
  approved = body.get("digest") ?? approved;
  try {
    const response = await fetch(form.action, { method: "POST", body, redirect: "error" });
    showOutcome(await response.text(), response.ok);
    if (response.ok) history.replaceState(null, "", form.action);
  } catch {
    showOutcome("The console has not answered, so the action may or may not have been carried out.", false);
  }

  isSending = false;
  void poll();
}

/**
 * Shows the view that a form describes, without loading the page again.
 * @param {HTMLFormElement} form
 */
function filter(form) {
  const url = new URL(form.action);
  url.search = fieldsOf(form, null).toString();
  history.replaceState(null, "", url);

  clearTimeout(nextPoll);
  polling?.abort();
  nextPoll = setTimeout(poll, TYPING);
}

page.addEventListener("submit", (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  event.preventDefault();
  if (form.method === "post") void send(form, event.submitter);
  else filter(form);
});
page.addEventListener("input", ({ target }) => {
  const form = /** @type {HTMLInputElement} */ (target).form;
  if (form?.method === "get") filter(form);
});
document.addEventListener("visibilitychange", () => {
  showAge();
  void poll();
});

setInterval(showAge, PAUSE);
nextPoll = setTimeout(poll, PAUSE);
