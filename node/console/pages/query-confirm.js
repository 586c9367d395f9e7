// Asks before a statement changes more rows than its author may have meant.
import {html} from './kit.js';
import {codeTokens, wordOf} from './query-text.js';

/**
 * Reports whether a statement is a DELETE or UPDATE without a WHERE clause of its own.
 * @param {string} text
 */
export function changesAllRows(text) {
  const tokens = codeTokens(text);
  let depth = 0;
  const outermost = tokens.filter(({text}) => (depth += text === '(' ? 1 : text === ')' ? -1 : 0) === 0).map(wordOf);
  return ['delete', 'update'].includes(outermost[0]) && !outermost.includes('where');
}

export const allRowsQuestion = {
  title: 'Change every row of the table?',
  reason: 'This statement has no WHERE clause, so it changes or deletes all rows.',
  agree: 'Run it on all rows',
};

export const sqlQuestion = {
  title: 'Run this statement as SQL?',
  reason:
    'CQL refused it, because it does not name rows by their complete primary key. ' +
    'As SQL, it changes or deletes every row that it matches, which may be the whole table.',
  agree: 'Run it as SQL',
};

/**
 * Shows a question about a statement.
 * @param {HTMLElement} parent
 * @param {string} statement
 * @param {{title: string, reason: string, agree: string}} question
 * @returns {Promise<boolean>} whether the user agreed
 */
export function confirmed(parent, statement, {title, reason, agree}) {
  /** @type {HTMLDialogElement} */
  const dialog = html(
    'dialog',
    {class: 'question', role: 'alertdialog', 'aria-labelledby': 'question-title', 'aria-describedby': 'question-reason'},
    html('h2', {id: 'question-title'}, title),
    html('pre', {class: 'plain', tabindex: 0}, statement),
    html('p', {id: 'question-reason'}, reason),
    html(
      'div',
      {class: 'controls'},
      html('button', {autofocus: '', onclick: () => dialog.close()}, "Don't run it"),
      html('button', {class: 'danger', onclick: () => dialog.close('agreed')}, agree),
    ),
  );
  if (!parent.isConnected) return Promise.resolve(false); // the user is on another page
  const leave = () => dialog.close();
  addEventListener('hashchange', leave);
  parent.append(dialog);
  dialog.showModal();
  return new Promise(resolve => {
    dialog.onclose = () => {
      removeEventListener('hashchange', leave);
      dialog.remove();
      resolve(dialog.returnValue === 'agreed');
    };
  });
}
