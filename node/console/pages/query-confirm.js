// Asks before a statement changes or deletes more than its author may have meant.
import {html} from './kit.js';
import {codeTokens, nameOf, wordOf} from './query-text.js';

/**
 * Returns the tokens of the statement that begins at an index, each with its depth in parentheses.
 * @param {Token[]} tokens
 * @param {number} start
 */
function statementAt(tokens, start) {
  const own = [];
  for (let i = start, depth = 0; i < tokens.length && tokens[i].text !== ';'; i++) {
    if (tokens[i].text === '(') depth++;
    if (tokens[i].text === ')' && --depth < 0) break;
    own.push({...tokens[i], depth});
  }
  return own;
}

// In the text that comparesWithItself builds, a name is @ and a number.
const selfComparison = new RegExp(
  String.raw`(?:where|and|or|\() (?:(@\d+) \. )?(@\d+) (?:[<>=]? ?=|i?like|is not distinct from|in \() ` +
    String.raw`(?:(@\d+) \. )?\2 (?=and|or|returning|\)|,|$)`,
  'g',
);
const conditionWords = new Set('where and or like ilike is not distinct from in returning true'.split(' '));

/**
 * Reports whether a WHERE clause compares a column with itself, as v = v does where v = 'v' was meant.
 * @param {Token[]} clause
 */
function comparesWithItself(clause) {
  const names = clause.map(nameOf);
  const text = clause.map((token, i) => {
    if (conditionWords.has(wordOf(token))) return `${wordOf(token)} `;
    if (token.kind === 'symbol') return `${token.text} `;
    return names[i] && !/^\d/.test(token.text) ? `@${names.indexOf(names[i])} ` : '0 ';
  });
  return [...text.join('').matchAll(selfComparison)].some(([, left, , right]) => !left || !right || left === right);
}

const constantWords = new Set('true false null not is in like ilike between'.split(' '));

/**
 * Reports whether a condition, or one side of its OR, names no column, as true and 1 = 1 do.
 * @param {(Token & {depth: number})[]} condition
 * @param {number} depth of its own AND and OR
 * @returns {boolean}
 */
function isConstant(condition, depth) {
  for (const operator of ['or', 'and']) {
    const at = condition.findIndex(token => token.depth === depth && wordOf(token) === operator);
    if (at < 0) continue;
    const [left, right] = [condition.slice(0, at), condition.slice(at + 1)].map(side => isConstant(side, depth));
    return operator === 'or' ? left || right : left && right;
  }
  const enclosed = condition[0]?.text === '(' && condition.slice(0, -1).every(token => token.depth > depth);
  if (enclosed) return isConstant(condition.slice(1, -1), depth + 1);
  return !condition.some(token =>
    token.kind === 'quoted' || (token.kind !== 'string' && /^[\p{L}_]/u.test(token.text) && !constantWords.has(wordOf(token))));
}

// The last part matches DROP COLUMN, whose second word is optional.
const dropsData = new RegExp(
  '(?:^|; )(?:truncate|drop (?:keyspace|database|schema|table|columnfamily|owned)|' +
    String.raw`alter (?:table|columnfamily) [^;]*\bdrop(?! (?:constraint|default|not|identity|expression)\b))\b`,
);

/**
 * Returns the question to ask if a text drops data, or has a DELETE or UPDATE that may change all rows: alone, in a
 * transaction, behind WITH or inside it.
 * @param {string} text
 */
export function questionBefore(text) {
  const tokens = codeTokens(text);
  const words = tokens.map(wordOf);
  if (dropsData.test(tokens.map((token, i) => (token.text === ';' ? ';' : words[i] || '_')).join(' '))) return dropQuestion;
  let explained = false;
  for (const [i, word] of words.entries()) {
    if (word === 'explain' && (!i || tokens[i - 1].text === ';')) explained = true;
    if (tokens[i].text === ';' || word === 'analyze' || word === 'analyse') explained = false;
    const isDelete = word === 'delete' && words[i + 1] === 'from';
    const isUpdate = word === 'update' && words[i + 1] !== 'set' && words[i - 1] !== 'on'; // not an upsert or a foreign key
    if (explained || (!isDelete && !isUpdate)) continue;
    const statement = statementAt(tokens, i);
    /** @param {string} keyword */
    const indexOf = keyword => statement.findIndex(token => !token.depth && wordOf(token) === keyword);
    if (isUpdate && indexOf('set') < 0) continue;
    if (indexOf('where') < 0) return allRowsQuestion;
    const clause = statement.slice(indexOf('where'), indexOf('returning') < 0 ? undefined : indexOf('returning'));
    if (isConstant(clause.slice(1), 0)) return constantQuestion;
    if (comparesWithItself(clause)) return sameColumnQuestion;
  }
  return undefined;
}

const allRowsQuestion = {
  title: 'Change every row of the table?',
  reason: 'A DELETE or UPDATE here has no WHERE clause, so it changes or deletes all rows.',
  agree: 'Run it on all rows',
};

const sameColumnQuestion = {
  ...allRowsQuestion,
  reason: 'A WHERE clause here compares a column with itself, which holds for every value. Text requires single quotes.',
  agree: 'Run it anyway',
};

const constantQuestion = {
  ...sameColumnQuestion,
  reason: 'A WHERE clause here, or one side of its OR, names no column. If it is true, it holds for every row.',
};

const dropQuestion = {
  title: 'Delete this data?',
  reason: 'A TRUNCATE or DROP here deletes all the data of what it names.',
  agree: 'Delete it',
};

export const unkeyedQuestion = {
  title: 'Run this write without a record?',
  reason:
    'The cluster cannot record that the write runs only once, perhaps because too few nodes are up. ' +
    'If the connection breaks, the browser may send it again, and it is then applied twice.',
  agree: 'Run it anyway',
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
