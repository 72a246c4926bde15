// @ts-check
// Says so when the updates of a page fail. A page that silently stands still would pass for a healthy cluster.
"use strict";

/** @param {boolean} isOffline */
function showOffline(isOffline) {
  const banner = document.getElementById("offline");
  if (banner) banner.hidden = !isOffline;
  if (isOffline && !document.title.startsWith("(STALE)")) document.title = `(STALE) ${document.title}`;
}

document.addEventListener("htmx:error", () => showOffline(true));

document.addEventListener("htmx:after:request", (event) => {
  const { response, text = "" } = /** @type {CustomEvent} */ (event).detail.ctx;
  // The login has ended. A proxy's own 401 may pass, and a reload would leave its page there for good.
  if (response.status === 401 && text.includes('<body class="login">')) location.reload();
  // Whatever its status, a proxy's page has nothing to put in the page's place.
  const hasFailed = !text.includes('<div id="live"');
  if (hasFailed) event.preventDefault();
  else document.title = new DOMParser().parseFromString(text.split("</head>", 1).join(""), "text/html").title;
  showOffline(hasFailed);
});
