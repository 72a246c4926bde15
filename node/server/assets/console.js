// @ts-check
// Says so when the updates of a page fail. A page that silently stands still would pass for a healthy cluster.
"use strict";

/** @param {boolean} isOffline */
function showOffline(isOffline) {
  const banner = document.getElementById("offline");
  if (banner) banner.hidden = !isOffline;
}

document.addEventListener("htmx:error", () => showOffline(true));

document.addEventListener("htmx:after:request", (event) => {
  const status = /** @type {CustomEvent} */ (event).detail.ctx.response.status;
  if (status === 401) location.reload();
  // A proxy's error page has nothing to put in the page's place.
  const hasFailed = status === 401 || status >= 500;
  if (hasFailed) event.preventDefault();
  showOffline(hasFailed);
});
