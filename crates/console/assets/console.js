// Keeps the open page up to date, and sends its forms. The server renders all HTML.

const REFRESH_PAUSE_MS = 2000;
const REFRESH_TIMEOUT_MS = 20_000;
const TOAST_MS = 6000;
const CLOCK = new Intl.DateTimeFormat("sv", { timeStyle: "medium" });

/** Forms that the user has typed in. Updates leave them alone. @type {WeakSet<Element>} */
const edited = new WeakSet();

/**
 * The change whose preview is open, and the element that gets the focus back afterwards.
 * @type {{form: HTMLFormElement, fields: object, opener: Element | null} | undefined}
 */
let pending;
let toastTimer = 0;
let openedCause = "";

/** @param {string} id */
function byId(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));

/** @param {string} html */
function parse(html) {
  const parsed = new DOMParser().parseFromString(html, "text/html");
  localizeTimes(parsed);
  return parsed;
}

/** @param {Document} root */
function localizeTimes(root) {
  for (const time of root.querySelectorAll("time")) {
    const date = new Date(time.dateTime);
    const isToday = date.toDateString() === new Date().toDateString();
    // Swedish dates are those of ISO 8601.
    time.textContent = isToday ? date.toLocaleTimeString("sv") : date.toLocaleString("sv");
  }
  for (const clock of root.querySelectorAll("[data-clock]")) {
    clock.textContent = CLOCK.format(new Date(clock.getAttribute("data-clock") ?? "")).replace(/:00$/, "");
  }
  for (const field of root.querySelectorAll("[data-moment]")) {
    const value = field.getAttribute("value") ?? "";
    const date = new Date(/^\d{4}-.*:\d\dZ$/.test(value) ? value : NaN);
    if (!isNaN(date.getTime())) field.setAttribute("value", date.toLocaleString("sv"));
  }
}

/** Adds the browser's zone to a date, or to a time of today. Other text stays. @param {string} text */
function withZone(text) {
  const [, day, hour, rest] = /^(\d{4}-\d\d-\d\d)?[ T]?(?:(\d\d?)(:\d\d(?::\d\d)?))?$/.exec(text.trim()) ?? [];
  const date = new Date(`${day ?? new Date().toLocaleDateString("sv")}T${(hour ?? "").padStart(2, "0")}${rest ?? ":00"}`);
  return (day || hour) && !isNaN(date.getTime()) ? date.toISOString().replace(".000", "") : text;
}

/** Nodes with the same key are the same thing in two versions of a page. @param {Node} node */
function keyOf(node) {
  if (!(node instanceof Element)) return node.nodeName;
  return `${node.nodeName} ${node.getAttribute("id") ?? node.getAttribute("data-key") ?? ""}`;
}

/**
 * Makes a node equal to its new version with few changes, so that focus and scroll positions stay.
 * @param {Node} old
 * @param {Node} fresh
 */
function update(old, fresh) {
  if (!(old instanceof Element && fresh instanceof Element)) {
    if (old.nodeValue !== fresh.nodeValue) old.nodeValue = fresh.nodeValue;
    return;
  }
  if (edited.has(old) || old.hasAttribute("data-source") || old.isEqualNode(fresh)) return;
  for (const name of old.getAttributeNames()) {
    if (name !== "open" && !fresh.hasAttribute(name)) old.removeAttribute(name);
  }
  // The property `attributes` of a form can be its field with this name.
  for (const name of fresh.getAttributeNames()) {
    const value = fresh.getAttribute(name) ?? "";
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  updateChildren(old, fresh);
}

/**
 * @param {Element} old
 * @param {Element} fresh
 */
function updateChildren(old, fresh) {
  const unused = Map.groupBy(old.childNodes, keyOf);
  const children = [...fresh.childNodes].map((child) => {
    const match = unused.get(keyOf(child))?.shift();
    if (match) update(match, child);
    return match ?? child;
  });
  for (const child of [...unused.values()].flat()) child.remove();
  const focused = document.activeElement;
  children.forEach((child, index) => {
    if (old.childNodes[index] !== child) old.insertBefore(child, old.childNodes[index] ?? null);
  });
  // A node that moves loses the focus.
  if (focused !== document.activeElement && (focused instanceof HTMLElement || focused instanceof SVGElement)) {
    focused.focus({ preventScroll: true });
  }
}

async function refresh() {
  const response = await fetch(location.href, { signal: AbortSignal.timeout(REFRESH_TIMEOUT_MS) }).catch(() => undefined);
  const page = parse((await response?.text().catch(() => "")) ?? "");
  const main = page.getElementById("main");
  byId("offline").hidden = main !== null;
  if (!main) return;

  // An error or the form for signing in must not replace what the user has typed.
  const isInterrupted = !response?.ok && hasTypedText();
  if (isInterrupted) page.getElementById("quorum")?.remove();
  byId("kept-text").hidden = !isInterrupted;
  updateChildren(byId("interruption"), isInterrupted ? main : document.createElement("div"));
  if (isInterrupted) return;

  document.title = page.title;
  update(byId("main"), main);
  numberLines();
  openCause();
}

/** Whether a form for a change has input that is not saved. */
function hasTypedText() {
  return [...byId("main").querySelectorAll("form[action=preview]")].some((form) => edited.has(form));
}

/** A copy of a text that the server has translated. @param {string} id */
function message(id) {
  return /** @type {HTMLTemplateElement} */ (byId(id)).content.cloneNode(true);
}

/** The editor of a document or a key, if the page has one. */
function findEditor() {
  const [text, gutter] = [document.querySelector(".lines textarea"), document.querySelector(".gutter")];
  return text instanceof HTMLTextAreaElement && gutter ? { text, gutter } : undefined;
}

/** Shows the numbers of the editor's lines, and marks the line of an error. */
function numberLines() {
  const editor = findEditor();
  if (!editor) return;
  const numbers = editor.text.value.split("\n").map((_, index) => `${index + 1}\n`);
  const failed = Math.min(Number(document.querySelector("#line-error [data-line]")?.getAttribute("data-line") ?? 0), numbers.length);
  const mark = Object.assign(document.createElement("mark"), { textContent: numbers[failed - 1] ?? "" });
  editor.gutter.replaceChildren(numbers.slice(0, Math.max(failed - 1, 0)).join(""), mark, numbers.slice(failed).join(""));
  editor.gutter.scrollTop = editor.text.scrollTop;
}

/**
 * Shows an error at its line of the editor. Returns false if it has no line.
 * @param {HTMLElement} content
 */
function showAtLine(content) {
  const [editor, problem] = [findEditor(), content.querySelector("[data-line]")];
  if (!editor) return false;
  byId("line-error").replaceChildren(...(problem ? [problem] : []));
  numberLines();
  if (!problem) return false;
  const before = editor.text.value.split("\n").slice(0, Number(problem.getAttribute("data-line")) - 1);
  const start = before.join("").length + before.length;
  editor.text.setSelectionRange(start, start);
  editor.text.focus();
  editor.text.scrollTop = (editor.gutter.querySelector("mark")?.offsetTop ?? 0) - editor.text.clientHeight / 2;
  return true;
}

/** Opens the span that has caused the failure of a trace, unless a link names another span. */
function openCause() {
  const span = document.getElementById(document.getElementById("cause")?.dataset.span ?? "");
  if (!(span instanceof HTMLDetailsElement) || span.id === openedCause || location.hash) return;
  openedCause = span.id;
  span.open = true;
  span.scrollIntoView({ block: "center" });
}

async function keepFresh() {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, REFRESH_PAUSE_MS));
    if (!document.hidden && byId("main").hasAttribute("data-live")) await refresh();
  }
}

/**
 * Reads a part of a page. With fields, it sends them.
 * @param {string} path
 * @param {object} [fields]
 */
async function request(path, fields) {
  const post = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(fields) };
  const content = document.createElement("div");
  try {
    const response = await fetch(path, fields && post);
    const text = await response.text();
    const isHtml = response.headers.get("content-type")?.startsWith("text/html");
    content.append(...(isHtml ? parse(text).body.childNodes : [JSON.parse(text).message]));
    return { ok: response.ok, status: response.status, content };
  } catch {
    content.append(message("no-answer"));
    return { ok: false, status: 503, content };
  }
}

/** @param {HTMLElement} content */
function showInDialog(content) {
  byId("preview").replaceChildren(content);
  if (!dialog.open) dialog.showModal();
  // The button that had the focus may just have been replaced.
  if (!dialog.contains(document.activeElement)) dialogControls().at(-1)?.focus();
}

/** The elements of the dialog that Tab stops at. The last one closes it. */
function dialogControls() {
  const controls = dialog.querySelectorAll("a[href], button:enabled, input:enabled, select:enabled, textarea:enabled, summary, [tabindex='0']");
  return [...controls].filter((control) => control instanceof HTMLElement).filter((control) => control.checkVisibility());
}

/** Browsers let Tab leave a dialog, for their own toolbar. @param {KeyboardEvent} event */
function keepFocusInDialog(event) {
  const controls = dialogControls();
  const [next, last] = event.shiftKey ? [controls.at(-1), controls[0]] : [controls[0], controls.at(-1)];
  if (document.activeElement !== last && dialog.contains(document.activeElement)) return;
  event.preventDefault();
  next?.focus();
}

/** Whether the editor has text that is not published. */
function hasUnpublishedText() {
  const text = findEditor()?.text;
  return text !== undefined && text.value !== text.defaultValue.replaceAll("\r\n", "\n");
}

/** @param {HTMLElement} content */
function showResponse(content) {
  byId("response").replaceChildren(content);
  byId("response").scrollIntoView({ block: "nearest" });
}

/**
 * @param {HTMLFormElement} form
 * @param {HTMLElement | null} button
 */
async function submit(form, button) {
  // The property `action` of a form is its field with this name.
  const path = form.getAttribute("action") ?? "";
  const fields = Object.fromEntries(new FormData(form, button));
  const { ok, status, content } = await request(path, fields);
  if (ok && path === "sign-in" && hasTypedText()) return refresh();
  if (status === 401 && path === "preview") void refresh();
  if (path === "sign-out" || (ok && path === "sign-in")) return location.reload();
  if (content.querySelector("[data-response]")) return showResponse(content);
  if (form.querySelector(".lines") && showAtLine(content)) return;
  pending = { form, fields, opener: button ?? document.activeElement };
  showInDialog(content);
}

/** @param {HTMLButtonElement} button */
async function apply(button) {
  if (!pending) return;
  const { form, fields } = pending;
  button.disabled = true;
  const { ok, status, content } = await request("apply", { ...fields, seen: button.dataset.seen });
  if (status >= 500) content.append(message("maybe-applied"));
  if (!ok) return showInDialog(content);
  dialog.close();
  if (content.querySelector("[data-response]")) return showResponse(content);
  edited.delete(form);
  // Until the page has the published text, the editor must not count as changed.
  const editor = form.querySelector(".lines textarea");
  if (editor instanceof HTMLTextAreaElement) editor.defaultValue = editor.value;
  await refresh();
  form.reset();
  if (document.activeElement === document.body) byId("main").focus({ preventScroll: true });
  byId("toast").replaceChildren(content);
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => byId("toast").replaceChildren(), TOAST_MS);
}

/**
 * @param {string} name
 * @param {string} value
 */
function remember(name, value) {
  document.cookie = `catena_${name}=${value}; Max-Age=31536000; SameSite=Lax`;
}

function switchTheme() {
  const { dataset } = document.documentElement;
  const isDark = dataset.theme ? dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  dataset.theme = isDark ? "light" : "dark";
  remember("theme", dataset.theme);
}

document.addEventListener("submit", (event) => {
  if (!(event.target instanceof HTMLFormElement) || event.target.getAttribute("method") !== "post") return;
  event.preventDefault();
  void submit(event.target, event.submitter);
});

document.addEventListener("formdata", (event) => {
  if (!(event instanceof FormDataEvent && event.target instanceof Element)) return;
  for (const field of event.target.querySelectorAll("input")) {
    if (field.hasAttribute("data-moment")) event.formData.set(field.name, withZone(field.value));
  }
});

document.addEventListener("input", ({ target }) => {
  const form = target instanceof Element && target.closest("form");
  if (form) edited.add(form);
  numberLines();
});

// `scroll` does not bubble.
document.addEventListener(
  "scroll",
  () => {
    const editor = findEditor();
    if (editor) editor.gutter.scrollTop = editor.text.scrollTop;
  },
  true,
);

document.addEventListener("click", ({ target }) => {
  if (!(target instanceof HTMLButtonElement)) return;
  if (target.dataset.seen) void apply(target);
  if (target.id === "theme") switchTheme();
  if (target.dataset.language) {
    remember("language", target.dataset.language);
    location.reload();
  }
});

// `toggle` does not bubble.
document.addEventListener(
  "toggle",
  async ({ target }) => {
    const part = target instanceof HTMLDetailsElement && target.open && target.querySelector("[data-source]");
    if (part) part.replaceChildren((await request(part.getAttribute("data-source") ?? "")).content);
  },
  true,
);

dialog.addEventListener("close", () => {
  // A field in a table shows a real value, such as a share.
  if (pending?.form.matches(".inline")) {
    edited.delete(pending.form);
    pending.form.reset();
  }
  // A change can remove the button that has asked for it.
  const opener = pending?.opener;
  (opener instanceof HTMLElement && opener.isConnected ? opener : byId("main")).focus();
});

window.addEventListener("beforeunload", (event) => {
  if (hasUnpublishedText()) event.preventDefault();
});

document.addEventListener("keydown", (event) => {
  if (dialog.open) return event.key === "Tab" ? keepFocusInDialog(event) : undefined;
  if (event.key === "Enter" && !event.isComposing && event.target instanceof HTMLInputElement) {
    // A browser would choose the first button of the form, which can belong to another row.
    const button = event.target.closest(".row")?.querySelector("button[name=action]");
    if (!(button instanceof HTMLButtonElement)) return;
    event.preventDefault();
    return button.form?.requestSubmit(button);
  }
  const isTyping = event.target instanceof Element && event.target.matches("input, textarea, select");
  if (event.key !== "/" || isTyping) return;
  event.preventDefault();
  document.getElementById("search")?.focus();
});

localizeTimes(document);
numberLines();
openCause();
void keepFresh();
