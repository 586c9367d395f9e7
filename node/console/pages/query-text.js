// Reads a script: its tokens, its statements, and the tables that a statement names. The rules for strings, comments
// and batches are those of query/cql/syntax.
import {quoted} from './kit.js';
import {reserved} from './query-words.js';

const tokenPattern = new RegExp(
  [
    /(?<comment>(?:--|\/\/).*|\/\*[^]*?(?:\*\/|$))/,
    /(?<string>(?:'[^']*(?:'|$))+|\$\$[^]*?(?:\$\$|$))/,
    /(?<quoted>(?:"[^"]*(?:"|$))+)/,
    /(?<word>\w+)/,
    /(?<symbol>\S)/,
  ]
    .map(part => part.source)
    .join('|'),
  'g',
);
const tokenKinds = /** @type {const} */ (['comment', 'string', 'quoted', 'word', 'symbol']);

/**
 * @param {string} text
 * @returns {Token[]}
 */
export const tokenize = text =>
  [...text.matchAll(tokenPattern)].map(match => ({
    kind: tokenKinds.find(kind => match.groups?.[kind]) ?? 'symbol',
    text: match[0],
    from: match.index,
    to: match.index + match[0].length,
  }));

/** @param {string} text */
export const codeTokens = text => tokenize(text).filter(token => token.kind !== 'comment');

/**
 * Returns a word in lower case, and '' for any other token.
 * @param {Token | undefined} token
 */
export const wordOf = token => (token?.kind === 'word' ? token.text.toLowerCase() : '');

/**
 * Returns the name that a word or a quoted name stands for.
 * @param {Token | undefined} token
 */
export const nameOf = token =>
  token?.kind === 'quoted' ? token.text.slice(1, -1).replaceAll('""', '"') : wordOf(token);

/**
 * Writes a name as a statement requires it.
 * @param {string} name
 */
export const written = name => (/^[a-z][a-z0-9_]*$/.test(name) && !reserved.has(name) ? name : quoted(name));

/**
 * Splits a script at the semicolons that are outside strings, comments and batches.
 * @param {string} script
 * @returns {Piece[]}
 */
export function split(script) {
  /** @type {{from: number, to: number}[]} */
  const ranges = [];
  let open = false,
    batch = false,
    previous = '';
  for (const token of codeTokens(script)) {
    const word = wordOf(token);
    if (token.text === ';' && !batch) {
      open = false;
    } else if (open) {
      ranges[ranges.length - 1].to = token.to;
      batch &&= previous !== 'apply' || word !== 'batch';
    } else {
      ranges.push({from: token.from, to: token.to});
      open = true;
      batch = word === 'begin';
    }
    previous = word;
  }
  return ranges.map(range => ({...range, text: script.slice(range.from, range.to)}));
}

/**
 * Returns the statement at a position. Between two statements that is the earlier one, unless the position is on the
 * first line of the later one and not directly behind the semicolon.
 * @param {string} script
 * @param {Piece[]} pieces
 * @param {number} position
 * @returns {Piece | undefined}
 */
export function pieceAt(script, pieces, position) {
  const next = pieces.find(piece => piece.from > position);
  if (next && script[position - 1] !== ';' && /^[ \t]*$/.test(script.slice(position, next.from))) return next;
  return pieces.findLast(piece => piece.from <= position) ?? next;
}

const beforeTable = new Set(['from', 'join', 'into', 'update', 'table', 'truncate', 'view', 'describe']);
const afterFrom = new Set(['select', 'where', 'group', 'order', 'having', 'limit', 'window', 'set', 'values']);

/**
 * Reports whether a table's name belongs at an index of a statement's tokens.
 * @param {Token[]} tokens
 * @param {number} index
 */
export function expectsTable(tokens, index) {
  if (tokens[index - 1]?.text !== ',') return beforeTable.has(wordOf(tokens[index - 1]));
  for (let i = index - 1, depth = 0; i >= 0 && depth >= 0; i--) {
    if (tokens[i].text === ')') depth++;
    else if (tokens[i].text === '(') depth--;
    else if (depth === 0 && wordOf(tokens[i]) === 'from') return true;
    else if (depth === 0 && afterFrom.has(wordOf(tokens[i]))) return false;
  }
  return false;
}

/**
 * Lists the tables that a statement names.
 * @param {Token[]} tokens
 * @param {string} keyspace of tables that name none
 */
export function tablesIn(tokens, keyspace) {
  return tokens.flatMap((token, i) => {
    if (!nameOf(token) || !expectsTable(tokens, i)) return [];
    const qualified = tokens[i + 1]?.text === '.';
    const last = qualified ? i + 2 : i;
    const name = nameOf(tokens[last]);
    const next = tokens[wordOf(tokens[last + 1]) === 'as' ? last + 2 : last + 1];
    const alias = reserved.has(wordOf(next)) ? '' : nameOf(next);
    return [{keyspace: qualified ? nameOf(token) : keyspace, name, alias: alias || name}];
  });
}
