// Records the browser's opt-outs for the signed-in account.

import { changeEntries, readEntries } from "./cookie.js";
import {
  MAX_QUEUED,
  MAX_QUEUED_MS,
  MAX_UPLOAD_PURPOSES,
  UPLOAD_RETRY_MS,
  UPLOAD_TIMEOUT_MS,
} from "./limits.js";
import { settings, warnOnce } from "./settings.js";
import { isValidLink, source } from "./source.js";

/**
 * An opt-out by a signed-in visitor that no node has accepted yet. It keeps its link, so that it
 * reaches the right account even after a sign-out.
 * @typedef {{link: string, purposes: string[], time: number}} Upload
 */

const QUEUE_KEY = "refrain_uploads";

/** @type {Upload[] | undefined} The queue, if the browser has no local storage. */
let queueInMemory;
let retryAt = 0;
/** @type {string | undefined} The link for which the signal has been recorded. */
let signaledLink;
/** @type {string | undefined} The link for which the latest opt-out was rejected. */
let rejectedLink;

/** @type {() => Upload[]} */
const readQueue = () => {
  try {
    return (queueInMemory ?? JSON.parse(localStorage[QUEUE_KEY] ?? "[]")).filter(
      (/** @type {Upload} */ { link, time }) =>
        isValidLink(link) && Date.now() - time < MAX_QUEUED_MS,
    );
  } catch {
    return [];
  }
};

/** @type {(queue: Upload[]) => void} */
const writeQueue = (queue) => {
  try {
    if (queue.length) localStorage[QUEUE_KEY] = JSON.stringify(queue);
    else localStorage.removeItem(QUEUE_KEY);
    queueInMemory = undefined;
  } catch {
    queueInMemory = queue;
  }
};

/** @type {(upload: Upload) => void} */
const dequeue = ({ link, time }) =>
  writeQueue(readQueue().filter((other) => other.link !== link || other.time !== time));

/** @type {(link: string, fields: string[][]) => Promise<Response>} */
const post = (link, fields) =>
  fetch(new URL(link, settings.base), {
    method: "POST",
    body: new URLSearchParams(fields),
    keepalive: true,
    signal: AbortSignal.timeout(UPLOAD_TIMEOUT_MS),
  });

/**
 * Sends earlier opt-outs with their times, so that they do not revoke a newer opt-in. The node uses
 * `now` to correct the device's clock.
 * @type {(link: string, optOuts: {purpose: string, time: number}[]) => Promise<void>}
 */
const postDated = async (link, optOuts) => {
  for (let start = 0; start < optOuts.length; start += MAX_UPLOAD_PURPOSES) {
    const batch = optOuts.slice(start, start + MAX_UPLOAD_PURPOSES);
    const fields = batch.map(({ purpose, time }) => ["opted_out", `${purpose}-${time}`]);
    const response = await post(link, [...fields, ["now", `${Date.now()}`]]);
    const { ignored, detail } = await response.json();
    if (!ignored) throw new Error(detail);
    if (ignored.length) warnOnce(`unknown or essential purpose: ${ignored}`);
  }
};

/**
 * Records an opt-out that the visitor has just made. After a failure, it stays queued unless the
 * node has rejected it.
 * @type {(upload: Upload) => Promise<void>}
 */
export const uploadOptOut = async (upload) => {
  if (!isValidLink(upload.link)) throw new Error("Refrain: the site link is invalid");
  rejectedLink = undefined;
  writeQueue([...readQueue(), upload].slice(-MAX_QUEUED));
  const fields = upload.purposes.map((purpose) => ["off", purpose]);
  const response = await post(upload.link, fields);
  if (response.ok) return dequeue(upload);
  const { reason } = await response.json().catch(() => ({}));
  if (/^PURPOSE_/.test(reason)) {
    dequeue(upload);
    rejectedLink = upload.link;
  }
  throw new Error(`Refrain opt-out failed with status ${response.status}`);
};

/** @type {() => boolean} */
const needsSignal = () =>
  !!navigator.globalPrivacyControl && !source.account?.hasSignal && signaledLink !== source.link;

const anonymousOptOuts = () => readEntries().filter((entry) => entry.origin === "b");

/** Returns whether the signed-in account may still lack one of the browser's opt-outs. */
export const hasUnsaved = () =>
  source.link !== undefined &&
  (rejectedLink === source.link ||
    needsSignal() ||
    readQueue().length > 0 ||
    anonymousOptOuts().length > 0);

/** @type {(link: string) => Promise<void>} */
const uploadAnonymous = async (link) => {
  const sent = anonymousOptOuts();
  await postDated(link, sent);
  // They now belong to this account, and must not be recorded for the next one.
  changeEntries((entries) => [...entries, ...sent.map((entry) => ({ ...entry, origin: "a" }))]);
};

/** @type {(link: string) => Promise<void>} */
const uploadSignal = async (link) => {
  const response = await post(link, [["gpc", "1"]]);
  if (!response.ok) throw new Error(`status ${response.status}`);
  signaledLink = link;
};

/**
 * Uploads everything that is due. `link` is the account that the browser's choices belong to, if
 * that is known.
 * @type {(link: string | undefined) => Promise<void>}
 */
export const uploadPending = async (link) => {
  if (Math.abs(Date.now() - retryAt) < UPLOAD_RETRY_MS || retryAt < 0) return;
  const due = readQueue().filter(({ time }) => Math.abs(Date.now() - time) > UPLOAD_RETRY_MS);
  const work = due.map(async (upload) => {
    const optOuts = upload.purposes.map((purpose) => ({ purpose, time: upload.time }));
    await postDated(upload.link, optOuts);
    dequeue(upload);
  });
  if (link && isValidLink(link)) {
    if (anonymousOptOuts().length) work.push(uploadAnonymous(link));
    if (source.isSettled && needsSignal()) work.push(uploadSignal(link));
  }
  if (!work.length) return;
  // A negative value means that an upload is in progress.
  retryAt = -1;
  const failure = (await Promise.allSettled(work)).find((result) => result.status === "rejected");
  retryAt = failure ? Date.now() : 0;
  if (failure) warnOnce(`opt-out failed: ${failure.reason}`);
  source.onChange();
};
