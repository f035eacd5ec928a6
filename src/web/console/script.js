// Shows local times, refreshes the page on changes, supports Back and reload, and uploads lists in place.
(() => {
  const one = (what, within = document) => within.querySelector(what);
  const parse = text => new DOMParser().parseFromString(text, 'text/html');
  let format;
  const local = within => {
    for (const time of within.querySelectorAll('time:not([title])')) {
      const at = new Date(time.dateTime);
      if (!at.getTimezoneOffset()) continue;
      const fields = { year: 'numeric', month: 'short', day: 'numeric', hour: 'numeric', minute: '2-digit' };
      format ??= new Intl.DateTimeFormat(undefined, { ...fields, timeZoneName: 'short' });
      time.title = time.textContent;
      time.textContent = format.format(at);
    }
  };

  const printButton = one('#print');
  if (printButton) {
    printButton.hidden = false;
    printButton.addEventListener('click', () => print());
  }

  const live = one('#live') || one('#content');
  let seen = document.body.dataset.revision, got = Date.now(), pointed = 0;
  // A form result cannot be refreshed by fetching its URL.
  const stays = 'typed' in live.dataset && !one('[data-again]') || one('[data-pieces], [data-static]');
  // A refreshed page lacks the text that a rejected form has kept.
  const text = within => {
    const copy = within.cloneNode(true);
    for (const area of copy.querySelectorAll('textarea')) area.remove();
    return copy.textContent;
  };
  let typed = 'typed' in live.dataset, shown = text(live);
  // Defer until after the first paint, because loading locale data is slower than rendering.
  requestAnimationFrame(() => setTimeout(() => {
    local(document);
    shown = text(live);
  }, 100));
  live.addEventListener('input', () => { typed = true; });
  live.addEventListener('pointermove', () => { pointed = Date.now(); });
  // Do not replace content while the user is typing, reading or about to click.
  const busy = () => typed || one('details[open], :focus', live) || String(getSelection()) || Date.now() - pointed < 1000;
  const again = async asked => {
    // Pages about a person are requested by POST, to keep identifiers out of URLs.
    const form = one('form[data-again]');
    const sent = form && { method: 'POST', body: new URLSearchParams(new FormData(form)) };
    const answer = await fetch(form?.action || location.href, { ...sent, signal: AbortSignal.timeout(30000) });
    const page = parse(await answer.text());
    got = Date.now();
    const next = answer.ok && page.getElementById(live.id);
    if (!next) return;
    local(next);
    const differs = text(next) !== shown, waits = differs && !asked && busy();
    one('#stale').hidden = !waits;
    if (waits) return;
    // Leave unchanged content in place, so that screen readers keep their position.
    if (differs) live.replaceChildren(...next.childNodes);
    [shown, typed] = [text(live), typed && !differs];
    seen = page.body.dataset.revision;
  };
  // Browsers do not repeat a POST for Back or reload. Turn this history entry into a GET, and keep
  // the lookup in its state, which never leaves the browser.
  const lookup = one('form[data-again]');
  const returned = ['reload', 'back_forward'].includes(performance.getEntriesByType('navigation')[0]?.type);
  if (lookup && returned && history.state && !lookup.elements.who.value) {
    for (const [name, value] of history.state) lookup.elements[name].value = value;
    again(true).catch(() => { one('#lost').hidden = false; });
  }
  if (!one('[data-resubmit]')) history.replaceState(lookup && [...new FormData(lookup)], '', location.href);
  // A row's button submits one of the person's two forms. Send the other's text too, to keep it.
  live.addEventListener('submit', ({ target, submitter }) => {
    if (submitter?.name !== 'select') return;
    const others = live.querySelectorAll(':is(#opt-in, #opt-out) :is(textarea, select, [name=reference], [type^=date])');
    target.addEventListener('formdata', ({ formData }) => {
      for (const { name, value } of others) formData.set(name, value);
    }, { once: true });
  });
  one('#stale button').addEventListener('click', () => again(true));
  const follow = async () => {
    if (!document.hidden) try {
      const answer = await fetch('/console/revision', { signal: AbortSignal.timeout(5000) });
      one('#ended').hidden = answer.status !== 401;
      one('#lost').hidden = answer.status < 500;
      // Also refresh periodically: reports and node status do not change the revision.
      const changed = await answer.text() !== seen || Date.now() - got > 10000;
      if (answer.status !== 401 && changed && !stays) await again();
    } catch {
      one('#lost').hidden = false;
    }
    setTimeout(follow, 2000);
  };
  setTimeout(follow, 2000);

  for (const form of document.querySelectorAll('form[enctype]')) {
    const result = one('.result', form), file = form.elements.file, preview = one('[value=preview]', form);
    const lock = locked => { for (const it of form.elements) it.disabled = locked; };
    form.addEventListener('change', event => {
      // The result may contain a question. Changing any other input discards the answers.
      if (result.contains(event.target)) return;
      file.setCustomValidity(file.files[0]?.size > file.dataset.most ? 'The file is too large. Split it or use the refrain CLI.' : '');
      result.replaceChildren();
      if (preview && event.target === file && form.checkValidity()) form.requestSubmit(preview);
    });
    form.addEventListener('submit', async event => {
      event.preventDefault();
      const body = new FormData(form, event.submitter);
      lock(true);
      result.textContent = 'Reading the file…';
      try {
        const answer = await fetch(form.action, { method: 'POST', body });
        const pieces = answer.body.pipeThrough(new TextDecoderStream()).getReader();
        let text = '';
        for (let piece; !(piece = await pieces.read()).done; text += piece.value) {
          const last = [...parse(piece.value.slice(-300)).querySelectorAll('.progress')].pop();
          if (last) result.replaceChildren(last);
        }
        const page = parse(text);
        const shown = answer.ok ? one('[data-whole]', page)?.parentNode : one('main .notice', page);
        if (!shown) throw new Error('incomplete');
        result.replaceChildren(shown);
        local(result);
      } catch {
        result.textContent = 'The response was interrupted, so the list may be only partly processed. It is safe to upload it again.';
      }
      lock(false);
      (one('[data-question] input:not([type=hidden])', result) ?? (event.submitter.isConnected ? event.submitter : preview ?? file)).focus({ preventScroll: true });
    });
  }
})();
