// Runs in an embedded opt-out form. If the embedding page has Refrain's script, the form first
// stops that page's tags, and the address becomes an optional second step.
{
  const find = (/** @type {string} */ selector) =>
    /** @type {HTMLElement} */ (document.querySelector(selector));
  const button = find("#browser");
  const status = find("#status");
  const request = {
    refrainForm: button.dataset.purposes?.split(" "),
    namespace: button.dataset.namespace,
  };
  // The message has no secrets, and `frame-ancestors` limits which pages can embed the form.
  const ask = () => parent.postMessage(request, "*");
  let isClicked = false;
  button.onclick = () => {
    isClicked = true;
    parent.postMessage({ ...request, optOut: true }, "*");
  };
  addEventListener("message", ({ source, data }) => {
    if (source !== parent || typeof data?.refrainStatus !== "string") return;
    const isDone = !["none", "partial"].includes(data.refrainStatus);
    const text = status.getAttribute(`data-${data.refrainStatus}`) ?? "";
    if (status.textContent !== text) status.textContent = text;
    find("main > p").textContent = button.dataset.intro ?? "";
    button.hidden = isDone && data.refrainStatus !== "unsaved";
    find("#address").hidden = !isDone;
    find("#optional").hidden = false;
    if (isDone && isClicked) find("input").focus();
    isClicked &&= !isDone;
  });
  if (parent !== window) {
    ask();
    setInterval(ask, 500);
  }
}
