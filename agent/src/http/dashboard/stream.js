// Follows this host's events, so that a page is refreshed as soon as something happens.
//
// A browser opens at most six connections to a server, and a stream holds one. So only the tab that was shown last
// keeps a stream, and it tells the other tabs.

const EVENTS = new URL("v1/events", location.origin + location.pathname).href;

const RETRY_MS = 5000;

/** @param {() => void} onEvent */
export function followEvents(onEvent) {
  const tabs = new BroadcastChannel("breakerd-events");
  /** @type {EventSource | null} */
  let stream = null;
  let claim = 0;

  function open() {
    if (stream || document.hidden) return;
    // The fraction breaks ties between tabs that open a stream in the same millisecond.
    claim = Date.now() + Math.random();
    tabs.postMessage({ claim });
    const opened = new EventSource(EVENTS);
    stream = opened;
    opened.addEventListener("message", () => {
      tabs.postMessage({ source: EVENTS });
      onEvent();
    });
    // The browser does not reconnect after an error status, such as a proxy's 502 while the agent restarts.
    opened.addEventListener("error", () => {
      if (opened.readyState !== EventSource.CLOSED) return;
      close();
      setTimeout(open, RETRY_MS);
    });
  }

  function close() {
    stream?.close();
    stream = null;
  }

  function handOver() {
    if (stream) tabs.postMessage({ isFree: true });
    close();
  }

  tabs.addEventListener("message", ({ data }) => {
    if (data.claim > claim) close();
    if (data.isFree) open();
    if (data.source === EVENTS) onEvent();
  });
  window.addEventListener("pagehide", handOver);
  document.addEventListener("visibilitychange", () => (document.hidden ? handOver() : open()));
  open();
}
