// Shows times in the reader's zone beside UTC, and follows the feed: where something has changed, the page is got again.
(() => {
  const format = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'short' });
  const local = () => {
    if (new Date().getTimezoneOffset() === 0) return;
    for (const it of document.querySelectorAll('main time:not([title])')) {
      it.title = it.textContent;
      const utc = document.createElement('small');
      utc.textContent = ' ' + it.dateTime.slice(11, 16) + ' UTC';
      it.replaceChildren(format.format(new Date(it.dateTime)), utc);
    }
  };
  local();
  const main = document.getElementById('main');
  const lost = document.getElementById('lost');
  const ended = document.getElementById('ended');
  let seen = document.body.dataset.revision;
  // Nobody loses what they are writing, reading or about to press, nor what became of the last thing they did.
  const busy = () => main.querySelector('[data-said], details[open], :focus, [type=checkbox]:checked') || String(getSelection());
  const again = async () => {
    // A page about a person was asked for in a body: no address names anybody.
    const form = main.querySelector('form[data-again]');
    const answer = form
      ? await fetch(form.action, { method: 'POST', body: new URLSearchParams(new FormData(form)) })
      : await fetch(location.href);
    const page = new DOMParser().parseFromString(await answer.text(), 'text/html');
    const next = page.getElementById('main');
    if (!answer.ok || !next || busy()) return;
    main.replaceChildren(...next.childNodes);
    seen = page.body.dataset.revision;
    local();
  };
  setInterval(async () => {
    if (document.hidden) return;
    try {
      const answer = await fetch('/console/revision');
      ended.hidden = answer.status !== 401;
      lost.hidden = true;
      if (!answer.ok) return;
      const now = await answer.text();
      if (now !== seen && !busy()) await again();
    } catch {
      lost.hidden = false;
    }
  }, 2000);
})();
