// Completion: what can follow at the cursor, from the schema and from the statement itself.
import {codeTokens, expectsTable, nameOf, pieceAt, split, tablesIn, tokenize, wordOf, written} from './query-text.js';
import {functions, keywords, phrases, types} from './query-words.js';

/** @typedef {import('@codemirror/autocomplete').Completion} Completion */

const commonWords = new Set(['select', 'from', 'where', 'join', 'and', 'limit', 'GROUP BY', 'ORDER BY']);
/** @type {Completion[]} */
const vocabulary = [
  ...[...keywords, ...phrases].map(word => ({label: word.toUpperCase(), boost: commonWords.has(word) ? 1 : 0})),
  ...functions.map(label => ({label, detail: 'function'})),
  ...types.map(label => ({label, detail: 'type', boost: -1})),
];

/** @type {(relation: Relation) => Completion[]} */
const columnsOf = relation =>
  relation.columns.map(({name, type, declared_type: detail = type}) => ({label: written(name), detail, boost: 3}));
/** @type {(relation: Relation, prefix?: string) => Completion} */
const tableOf = ({name, view}, prefix = '') => ({label: prefix + written(name), detail: view ? 'view' : 'table'});

/**
 * @param {Token[]} tokens of the statement
 * @param {number} index of the token that is being typed
 * @param {Catalog} catalog
 * @param {string} keyspace
 * @returns {Completion[]}
 */
function candidates(tokens, index, {keyspaces, relations}, keyspace) {
  const named = tablesIn(tokens, keyspace);
  /** @type {(table: {keyspace: string, name: string}) => Completion[]} */
  const columns = table =>
    relations.filter(r => r.keyspace === table.keyspace && r.name === table.name).flatMap(columnsOf);
  /** @param {string} name */
  const tables = name => relations.filter(r => r.keyspace === name).map(r => ({...tableOf(r), boost: 3}));
  /** @type {(isDefinition: (i: number) => boolean) => Completion[]} */
  const defined = isDefinition =>
    tokens
      .filter((token, i) => i !== index && nameOf(token) && isDefinition(i))
      .map(token => ({label: token.text, detail: 'alias', boost: 2}));

  if (tokens[index - 1]?.text === '.') {
    const owner = nameOf(tokens[index - 2]);
    const table = expectsTable(tokens, index - 2) ? undefined : named.find(({alias}) => alias === owner);
    return table ? columns(table) : tables(owner);
  }
  const previous = wordOf(tokens[index - 1]);
  if (previous === 'use' || previous === 'keyspace')
    return keyspaces.map(name => ({label: written(name), detail: 'keyspace'}));
  if (expectsTable(tokens, index)) {
    return [
      ...tables(keyspace),
      ...relations.map(relation => tableOf(relation, `${written(relation.keyspace)}.`)),
      ...defined(i => wordOf(tokens[i + 1]) === 'as' && tokens[i + 2]?.text === '('),
    ];
  }
  if (previous === 'as') return [];
  return [
    ...named.flatMap(columns),
    ...named.map(({alias, name}) => ({label: written(alias), detail: name, boost: 2})),
    ...defined(i => wordOf(tokens[i - 1]) === 'as'),
    ...vocabulary,
  ];
}

/**
 * @param {() => {catalog: Catalog, keyspace: string}} current
 * @returns {import('@codemirror/autocomplete').CompletionSource}
 */
export const completion =
  current =>
  ({state, pos, explicit}) => {
    const script = state.doc.toString();
    const typed = tokenize(script).find(token => token.from < pos && pos <= token.to);
    if (typed && (typed.kind === 'comment' || typed.kind === 'string' || /^\d/.test(typed.text))) return null;
    const name = typed?.kind === 'symbol' ? undefined : typed;
    if (!name && !explicit && typed?.text !== '.') return null;

    const from = name?.from ?? pos;
    const piece = pieceAt(script, split(script), pos);
    const tokens = piece ? codeTokens(piece.text) : [];
    const index = tokens.filter(token => token.from + (piece?.from ?? 0) < from).length;
    const {catalog, keyspace} = current();
    const all = candidates(tokens, index, catalog, keyspace);
    const options = [...Map.groupBy(all, option => option.label).values()].map(([first]) => first);
    // A complete word requires no list, which would take over the arrow keys.
    if (!explicit && options.some(option => option.label.toLowerCase() === name?.text.toLowerCase())) return null;
    return {from, to: name?.kind === 'quoted' && /^".*"$/.test(name.text) ? name.to : pos, options};
  };
