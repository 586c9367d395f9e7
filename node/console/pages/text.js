// Stored text, shown as it is stored. A character that a browser would hide or obey becomes a visible escape, spelled as
// in the shell.

// Joiners and variation selectors are part of emoji and of many scripts, so they are escaped only amid ASCII.
const hidden = /(?![\t\n])[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}\u00ad\u200b\u2060-\u2064\ufeff]|(?<!\P{ASCII})\p{DI}+(?!\P{ASCII})/gu;
// In a value, white space matters too, except for single spaces between words.
const hiddenInValue = new RegExp(`${hidden.source}|[\\t\\n]|(?! )\\p{Zs}|^ +| {2,}| $| (?=\\r?\\n)`, 'gu');

/** @type {Record<string, string | undefined>} */
const signs = {'\r': '\\r', '\n': '↵', '\t': '→', ' ': ' '};

/** @param {string} characters */
const spelled = characters => [...characters].map(character => {
  const code = character.codePointAt(0) ?? 0, digits = code.toString(16);
  return signs[character] ??
    (code < 0x20 ? `\\x${digits.padStart(2, '0')}` : code > 0xffff ? `\\u{${digits}}` : `\\u${digits.padStart(4, '0')}`);
}).join('');

/**
 * @param {string} text
 * @param {RegExp} pattern
 * @returns {(string | HTMLElement)[]} the text, with a mark in place of each match
 */
function withMarks(text, pattern) {
  const parts = [];
  let end = 0;
  for (const {0: found, index} of text.matchAll(pattern)) {
    const mark = document.createElement('span');
    mark.className = found === '\n' ? 'escape newline' : found[0] === ' ' ? 'spaces' : 'escape';
    mark.textContent = spelled(found);
    mark.dataset.stored = found;
    if (index > end) parts.push(text.slice(end, index));
    parts.push(mark);
    end = index + found.length;
  }
  return end < text.length ? [...parts, text.slice(end)] : parts;
}

/**
 * Marks the hidden characters of any text. kit.js applies it to all that it puts on a page.
 * @param {string} text
 */
export const marked = text => withMarks(text, hidden);

/**
 * Shows a stored value or name, with its line breaks, tabs and spaces.
 * @param {string} text
 */
export const verbatim = text => withMarks(text, hiddenInValue);

/**
 * Is verbatim for places that accept no elements, such as menus and charts.
 * @param {string} text
 */
export const escaped = text => text.replace(hiddenInValue, found => spelled(found).replaceAll(' ', '␣'));

/**
 * Copies the stored characters in place of their marks.
 * @param {ClipboardEvent} event
 */
export function copyAsStored(event) {
  const selection = getSelection();
  const copy = selection?.rangeCount ? selection.getRangeAt(0).cloneContents() : undefined;
  if (!copy?.querySelector('[data-stored]')) return;
  for (const mark of copy.querySelectorAll('[data-stored]')) mark.replaceWith(mark.getAttribute('data-stored') ?? '');
  event.clipboardData?.setData('text/plain', copy.textContent ?? '');
  event.preventDefault();
}
