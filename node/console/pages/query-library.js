// What the browser remembers: the draft, the settings and the history until the tab closes, and saved queries for good.
// Each role has its own. A statement that may hold a password is never stored.
import {html, note, problem} from './kit.js';
import {currentRole} from './login.js';
import {tokenize} from './query-text.js';

const maxHistory = 100;
const maxHistoryCharacters = 10_000;

/** @param {string} text */
const mayHoldPassword = text => /\bpassword\b/i.test(text) && /['"$=:]/.test(text);

/** @param {string} key */
const ownKey = key => (currentRole() ? `${key} ${location.pathname} ${currentRole()}` : key);

/**
 * Reads a stored value. The fallback is for a value that is missing or damaged, or a browser that blocks storage.
 * @template T
 * @param {'localStorage' | 'sessionStorage'} storage
 * @param {string} key
 * @param {T} fallback
 * @returns {T}
 */
export function recall(storage, key, fallback) {
  try {
    const value = JSON.parse(window[storage][ownKey(key)]);
    return value?.constructor === Object(fallback).constructor ? value : fallback;
  } catch {
    return fallback;
  }
}

/**
 * Stores a convenience for this tab. The editor works without it, so storage that is full or blocked is only logged.
 * @param {string} key
 * @param {unknown} value
 */
export function keepForTab(key, value) {
  try {
    sessionStorage[ownKey(key)] = JSON.stringify(value);
  } catch (error) {
    console.warn(`The ${key} was not stored:`, error);
  }
}

/**
 * Stores the editor's text, with a notice in place of each statement that may hold a password.
 * @param {string} text
 */
export function keepDraft(text) {
  const ends = mayHoldPassword(text) ? tokenize(text).flatMap(token => (token.text === ';' ? token.to : [])) : [];
  const statements = [0, ...ends].map((from, i) => text.slice(from, ends[i]));
  const notice = '\n-- A statement that may hold a password was not kept.\n';
  keepForTab('draft', statements.map(statement => (mayHoldPassword(statement) ? notice : statement)).join(''));
}

/** @param {(statement: string) => void} open */
export function historyList(open) {
  const list = html('div', {class: 'side-list'});
  let statements = recall('sessionStorage', 'history', /** @type {string[]} */ ([]));

  /** @param {string[]} next */
  function set(next) {
    statements = next;
    keepForTab('history', statements);
    const items = statements.map(text =>
      html('li', {}, html('button', {onclick: () => open(text)}, html('code', {}, text))),
    );
    if (!items.length) return list.replaceChildren(note('The statements that you run in this tab appear here.'));
    list.replaceChildren(
      html('ul', {class: 'history', 'aria-label': 'History'}, items),
      html('button', {onclick: () => set([])}, 'Clear history'),
    );
  }

  /** @param {string[]} texts in the order in which they run */
  function add(texts) {
    const kept = texts.filter(text => !mayHoldPassword(text) && text.length <= maxHistoryCharacters);
    set([...new Set([...kept.reverse(), ...statements])].slice(0, maxHistory));
  }
  set(statements);
  return {element: list, add};
}

/** @typedef {{name: string, text: string, keyspace: string, database?: string}} SavedQuery */

/**
 * @param {() => Omit<SavedQuery, 'name'>} current
 * @param {(query: SavedQuery) => void} open
 */
export function savedList(current, open) {
  const name = html('input', {placeholder: 'Name', 'aria-label': 'Name of the query', maxlength: 100});
  const list = html('div', {class: 'side-list'}),
    message = html('div');
  const read = () => recall('localStorage', 'savedQueries', /** @type {SavedQuery[]} */ ([]));

  /**
   * Replaces or deletes the query with a name, and offers to undo the loss of an earlier one.
   * @param {string} title
   * @param {SavedQuery} [query]
   */
  function store(title, query) {
    const all = read(),
      before = all.find(other => other.name === title);
    try {
      const kept = [...all.filter(other => other !== before), ...(query ? [query] : [])];
      localStorage[ownKey('savedQueries')] = JSON.stringify(kept);
      const undo = before ? html('button', {onclick: () => store(title, before)}, 'Undo') : [];
      message.replaceChildren(
        html('p', {role: 'status'}, `${!query ? 'Deleted' : before ? 'Replaced' : 'Saved'} “${title}”. `, undo),
      );
    } catch (error) {
      message.replaceChildren(problem(`The browser did not store the query: ${error}`));
    }
    draw();
  }

  function save() {
    const query = {...current(), name: name.value.trim()};
    if (!query.name || !query.text) message.replaceChildren(problem('Type a name, and put the cursor on a statement.'));
    else if (mayHoldPassword(query.text))
      message.replaceChildren(problem('This query is not saved, since it may hold a password.'));
    else store(query.name, query);
  }

  function draw() {
    const items = read()
      .sort((a, b) => a.name.localeCompare(b.name))
      .map(query =>
        html(
          'li',
          {class: 'side-row'},
          html('button', {class: 'name', title: query.text, onclick: () => open(query)}, query.name),
          html(
            'button',
            {class: 'action', 'aria-label': `Delete ${query.name}`, onclick: () => store(query.name)},
            'Delete',
          ),
        ),
      );
    list.replaceChildren(
      items.length
        ? html('ul', {'aria-label': 'Saved queries'}, items)
        : note('Save keeps the statement at the cursor, or the selection, in this browser.'),
    );
  }

  name.onkeydown = event => (event.key === 'Enter' ? save() : undefined);
  addEventListener('storage', draw); // another tab saved a query
  draw();
  const form = html('div', {class: 'side-form'}, name, html('button', {onclick: save}, 'Save'));
  return {element: html('div', {}, form, message, list), focus: () => name.focus()};
}
