// Reads a script: its tokens, its statements, and the tables that a statement names. The rules for strings, comments
// and batches are those of query/cql/syntax, or inside a database those of PostgreSQL.
import {quoted} from './kit.js';
import {reserved, reservedInSQL} from './query-words.js';

/** @type {(comment: RegExp, string: RegExp) => RegExp} */
const tokenPattern = (comment, string) =>
  new RegExp(
    [comment, string, /(?<quoted>(?:"[^"]*(?:"|$))+)/, /(?<word>\w+)/, /(?<symbol>\S)/].map(part => part.source).join('|'),
    'g',
  );
const cqlTokens = tokenPattern(
  /(?<comment>(?:--|\/\/).*|\/\*[^]*?(?:\*\/|$))/,
  /(?<string>(?:'[^']*(?:'|$))+|\$\$[^]*?(?:\$\$|$))/,
);
const postgresTokens = tokenPattern(
  /(?<comment>--.*|(?<nested>\/\*))/,
  /(?<string>[eE](?:'(?:[^'\\]|\\[^])*(?:'|$))+|(?:'[^']*(?:'|$))+|(?<tag>\$(?:[a-zA-Z_]\w*)?\$)[^]*?(?:\k<tag>|$))/,
);
let inDatabase = false;

/** @param {boolean} inside whether scripts are read by the rules of a database from now on */
export function readAsInDatabase(inside) {
  inDatabase = inside;
}

/**
 * Returns the end of a comment that may contain comments.
 * @param {string} text
 * @param {number} from
 */
function commentEnd(text, from) {
  let depth = 0;
  for (const mark of text.slice(from).matchAll(/\/\*|\*\//g)) {
    depth += mark[0] === '/*' ? 1 : -1;
    if (!depth) return from + mark.index + 2;
  }
  return text.length;
}

const tokenKinds = /** @type {const} */ (['comment', 'string', 'quoted', 'word', 'symbol']);

/**
 * @param {string} text
 * @returns {Token[]}
 */
export function tokenize(text) {
  const pattern = inDatabase ? postgresTokens : cqlTokens;
  const tokens = [];
  for (let match = pattern.exec(text); match; match = pattern.exec(text)) {
    const {groups, index: from} = match;
    if (groups?.nested) pattern.lastIndex = commentEnd(text, from);
    const to = pattern.lastIndex;
    tokens.push({kind: tokenKinds.find(kind => groups?.[kind]) ?? 'symbol', text: text.slice(from, to), from, to});
  }
  return tokens;
}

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
export const written = name =>
  /^[a-z][a-z0-9_]*$/.test(name) && !reserved.has(name) && !reservedInSQL.has(name) ? name : quoted(name);

/** @param {string} text */
const wordsOf = text => codeTokens(text).map(wordOf).filter(Boolean).join(' ');

/**
 * Reports whether a text has an INSERT, UPDATE or DELETE, or changes a sequence. EXPLAIN alone runs nothing.
 * @param {string} text
 * @returns {boolean}
 */
export function changesRows(text) {
  const words = wordsOf(text);
  if (words.startsWith('explain')) return /\banaly[sz]e\b/.test(words) && changesRows(words.slice('explain'.length));
  if (/^(alter|drop|grant|revoke|create)\b/.test(words)) return /^create table\b.* as (select|with)\b/.test(words);
  return /\b(insert into|update\b.* set|delete\b.* from|nextval|setval)\b/.test(words);
}

/**
 * Reports whether a text creates or alters a role.
 * @param {string} text
 */
export const changesRole = text => /\b(create|alter) (role|user)\b/.test(wordsOf(text));

/** The first and the last statement of each kind of block, as wordsOf writes them. The first kind that matches applies. */
const blocks = /** @type {const} */ ([
  {kind: 'batch', first: /^begin (\w+ )?batch\b/, last: /\bapply batch$/},
  {kind: 'cql', first: /^begin transaction (let|select|if|insert|update|delete)\b/, last: /\bcommit transaction$/},
  {kind: 'sql', first: /^(begin|start)\b/, last: /^(commit|end|rollback|abort)\b(?!.* (to|and chain)\b)/},
]);

/**
 * Reports whether a statement ends a SQL transaction.
 * @param {string} text
 */
export const endsTransaction = text => blocks[2].last.test(wordsOf(text));

/**
 * Splits a script at the semicolons that are outside strings, comments, batches and transactions.
 * @param {string} script
 * @returns {(Piece & {block?: {kind: string, complete: boolean}})[]}
 */
export function split(script) {
  /** @type {Token[][]} */
  const statements = [[]];
  for (const token of codeTokens(script)) {
    if (token.text === ';') statements.push([]);
    else statements[statements.length - 1].push(token);
  }
  /** @type {{from: number, to: number, block?: {kind: string, complete: boolean}}[]} */
  const ranges = [];
  /** @type {(typeof blocks)[number] | undefined} */
  let open;
  for (const tokens of statements.filter(tokens => tokens.length)) {
    const words = tokens.map(wordOf).filter(Boolean).join(' ');
    if (!open) {
      open = blocks.find(({first}) => first.test(words));
      ranges.push({from: tokens[0].from, to: 0});
    }
    const range = ranges[ranges.length - 1];
    range.to = tokens[tokens.length - 1].to;
    range.block = open && {kind: open.kind, complete: open.last.test(words)};
    if (range.block?.complete) open = undefined;
  }
  return ranges.map(range => ({...range, text: script.slice(range.from, range.to)}));
}

/**
 * Describes the batch or transaction that a text begins with.
 * @param {string} text
 */
export const blockOf = text => split(text)[0]?.block;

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
