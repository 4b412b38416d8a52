// The chat page. It exchanges `example.Message` in JSON with the gateway, over a WebSocket.
//
// After a disconnect, the page connects again and requests the messages after the last one that it has.
// Each text stays in a queue until the server acknowledges it. A text that is sent again has the same
// id, so it is stored only once.
"use strict";

const RETRY_MS = 250;
const RETRY_MS_MAX = 5000;

// The page pings the server, because scripts cannot see the pings of WebSocket.
const PING_MS = 10_000;
const UNANSWERED_PINGS_MAX = 2;

const TEXT_BYTES_MAX = 4096;
const MESSAGES_SHOWN_MAX = 1000;

// Close codes after which another attempt would fail in the same way.
const REFUSED = new Set([1002, 1003, 1007, 1008, 1009]);

const join = document.getElementById("join");
const send = document.getElementById("send");
const messages = document.getElementById("messages");
const statusLine = document.getElementById("status");

// A gateway with authentication needs a token, which also has the name: /chat#access_token=…
const tokenQuery = () => (location.hash.startsWith("#access_token=") ? `?${location.hash.slice(1)}` : "");

function updateNameField() {
  join.elements.from.disabled = tokenQuery() !== "";
  join.elements.from.placeholder = tokenQuery() ? "from your token" : "";
}
updateNameField();
addEventListener("hashchange", updateNameField);

// The room and the name with which the user has joined. The fields may have changed since.
let room;
let from;
let socket;
let unansweredPings;
let isRefused = false;
let retryMs;
let retryTimer;
// The number of the last message that the page has. "0" requests all messages that the room still has.
let lastSeq;
// Texts that the server has not acknowledged. Only the first one is sent.
let queue;

join.addEventListener("submit", (event) => {
  event.preventDefault();
  const isSame = room === join.elements.room.value && from === join.elements.from.value;
  if (!isSame || isRefused) queue = [];
  room = join.elements.room.value;
  from = join.elements.from.value;
  lastSeq = "0";
  retryMs = RETRY_MS;
  messages.replaceChildren();
  send.elements.text.disabled = false;
  send.elements.text.focus();
  connect();
});

send.addEventListener("submit", (event) => {
  event.preventDefault();
  const text = send.elements.text.value;
  if (new TextEncoder().encode(text).length > TEXT_BYTES_MAX) {
    statusLine.textContent = `This message is longer than ${TEXT_BYTES_MAX} bytes.`;
    return;
  }
  queue.push({ id: randomId(), text });
  send.elements.text.value = "";
  if (queue.length === 1) sendFirst();
});

setInterval(() => {
  if (!socket || socket.readyState >= WebSocket.CLOSING) return;
  if (unansweredPings === UNANSWERED_PINGS_MAX) {
    connect();
    return;
  }
  unansweredPings += 1;
  if (socket.readyState === WebSocket.OPEN) socket.send('{"ping":{}}');
}, PING_MS);

function connect() {
  clearTimeout(retryTimer);
  if (socket) {
    socket.onclose = socket.onmessage = null;
    socket.close();
  }
  unansweredPings = 0;
  isRefused = false;
  statusLine.textContent = "Connecting…";
  const scheme = location.protocol === "https:" ? "wss:" : "ws:";
  socket = new WebSocket(`${scheme}//${location.host}/chat${tokenQuery()}`);
  // Scripts cannot see why a WebSocket was refused.
  let lossReason = "the gateway or the chat service does not answer, or the address needs a token (/chat#access_token=…)";
  socket.onopen = () => {
    lossReason = "the connection was lost";
    socket.send(JSON.stringify({ room, from, join: { afterSeq: lastSeq } }));
  };
  socket.onmessage = (event) => {
    unansweredPings = 0;
    receive(JSON.parse(event.data));
  };
  socket.onclose = (event) => {
    enableSending(false);
    const reason = event.reason || lossReason;
    isRefused = REFUSED.has(event.code);
    if (isRefused) {
      statusLine.textContent = `Disconnected: ${reason}. Change the room, the name or the message, and join again.`;
      return;
    }
    statusLine.textContent = `Disconnected: ${reason}. Reconnecting…`;
    retryTimer = setTimeout(connect, retryMs);
    retryMs = Math.min(2 * retryMs, RETRY_MS_MAX);
  };
}

function receive(message) {
  if (message.join) {
    lastSeq = message.join.afterSeq ?? "0";
    retryMs = RETRY_MS;
    statusLine.textContent = tokenQuery() ? `In the room ${room}.` : `In the room ${room} as ${from}.`;
    enableSending(true);
    sendFirst();
  }
  if (message.ack && message.ack.id === queue[0]?.id) {
    queue.shift();
    sendFirst();
  }
  if (message.text) {
    lastSeq = message.seq;
    show(message);
  }
}

function sendFirst() {
  if (queue.length > 0 && socket.readyState === WebSocket.OPEN) socket.send(JSON.stringify(queue[0]));
}

function enableSending(enabled) {
  send.querySelector("button").disabled = !enabled;
}

// Names and texts are inserted as text, never as HTML.
function show(message) {
  const isAtEnd = messages.scrollHeight - messages.scrollTop - messages.clientHeight < 50;
  const time = document.createElement("time");
  const sentAt = new Date(Number(message.sentAtMs));
  time.textContent = sentAt.toLocaleTimeString();
  const sender = document.createElement("strong");
  sender.textContent = message.from;
  const item = document.createElement("li");
  item.append(time, " ", sender, " ", message.text);
  messages.append(item);
  if (messages.childElementCount > MESSAGES_SHOWN_MAX) messages.firstElementChild.remove();
  if (isAtEnd) item.scrollIntoView();
}

function randomId() {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}
