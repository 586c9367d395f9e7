// Users' names for the keyspaces and tables that routes report by their stored names. Only /v1/schema decides which
// tables are internal, and who owns them.
import {ask} from './http.js';
import {link, quoted} from './kit.js';

/**
 * @typedef {object} StoredTable
 * @property {KeyspaceDefinition} keyspace
 * @property {TableDefinition} [table] absent if no statement can name it
 * @property {string} owner the stored name of the user's table that it is or belongs to; '' if there is none
 * @property {string} [holds] only of an internal table
 */

// Dropped keyspaces and tables stay in these maps, since events and slow statements still name them.
/** @type {Map<string, KeyspaceDefinition>} */
const keyspaces = new Map();
/** @type {Map<string, StoredTable>} */
const tables = new Map();
/** @type {Set<string>} the stored names that a response had when the schema was last fetched for them */
const sought = new Set();
const freshMilliseconds = 10000;
let fetchedAt = -Infinity;

/** @param {KeyspaceDefinition} keyspace */
export function learn(keyspace) {
  keyspaces.set(keyspace.name, keyspace);
  const byName = new Map(keyspace.tables.map(t => [t.name, t]));
  const shared = keyspace.internal ? 'records of requests and imports' : keyspace.temporary ? 'temporary tables' : undefined;
  /** @type {(t?: TableDefinition) => string} */
  const ownerOf = t => !t || shared ? '' : t.holds ? ownerOf(byName.get(t.part_of ?? '')) : `${keyspace.name}.${t.name}`;
  for (const table of keyspace.tables) {
    const owner = ownerOf(table);
    tables.set(`${keyspace.name}.${table.name}`, {keyspace, table, owner, holds: shared ?? table.holds});
    for (const {name, holds} of table.hidden_tables ?? []) {
      tables.set(`${keyspace.name}.${name}`, {keyspace, owner, holds: shared ?? holds});
    }
  }
}

/** @type {Promise<void> | undefined} */
let fetching;

// learnNames fetches the schema if it is old, or lacks a stored name that it was not yet fetched for.
/** @param {string[]} [needed] */
export async function learnNames(needed = []) {
  while (fetching) await fetching;
  const unknown = needed.filter(name => !tables.has(name) && !keyspaces.has(name) && !sought.has(name));
  if (!unknown.length && performance.now() - fetchedAt < freshMilliseconds) return;
  await (fetching = ask('v1/schema').then((/** @type {DefinitionsAnswer} */ answer) => {
    answer.keyspaces.forEach(learn);
    for (const name of unknown) sought.add(name);
    fetchedAt = performance.now();
  }).finally(() => fetching = undefined));
}

/** @param {TableName} t */
export const storedName = t => `${t.keyspace}.${t.table}`;
/** @param {string} stored */
export const lookUp = stored => tables.get(stored);
/** @param {TableName} t */
export const ownerOf = t => tables.get(storedName(t))?.owner ?? '';

// dottedName joins names with dots, and quotes those that would be misread.
/** @param {(string | undefined)[]} names */
export const dottedName = (...names) => names.flatMap(name => !name ? [] : /^[a-z_][a-z0-9_]*$/.test(name) ? name : quoted(name)).join('.');

// keyspaceName is KEYSPACE, or DATABASE.SCHEMA.
/** @param {string} stored */
export function keyspaceName(stored) {
  const k = keyspaces.get(stored);
  return k ? dottedName(k.database, k.temporary ? 'pg_temp' : k.schema ?? k.name) : stored;
}

// objectName is the user's name of a stored KEYSPACE or KEYSPACE.NAME. An internal table is named after its owner.
/** @type {(stored: string) => string} */
export function objectName(stored) {
  const [keyspace, ...rest] = stored.split('.');
  const {owner, holds} = tables.get(stored) ?? {};
  if (holds) return `${owner ? objectName(owner) : keyspaceName(keyspace)} (${holds})`;
  return keyspaces.has(keyspace) && rest.length ? `${keyspaceName(keyspace)}.${dottedName(rest.join('.'))}` : keyspaceName(stored);
}

// resolve returns the stored name of a table that is named in either way.
/** @param {string} name */
export const resolve = name => tables.has(name) ? name : [...tables.keys()].find(stored => objectName(stored) === name);

/** @param {string} stored a keyspace */
export const isSchema = stored => Boolean(keyspaces.get(stored)?.database);

/** @param {string} stored a KEYSPACE or KEYSPACE.NAME */
export function isInternal(stored) {
  const keyspace = keyspaces.get(stored.split('.')[0]);
  return Boolean(keyspace?.internal || keyspace?.temporary || tables.get(stored)?.holds);
}

// withNames replaces the stored names in a node's sentence. A database's own name stays: it may be an ordinary word.
/** @param {string} text */
export function withNames(text) {
  const schemas = [...keyspaces.values()].filter(k => k.database && k.database !== k.name).map(k => k.name);
  const found = [...tables.keys(), ...schemas].filter(name => text.includes(name)).sort((a, b) => b.length - a.length);
  const any = found.map(name => name.replace(/[^\w\s]/g, '\\$&')).join('|');
  return any ? text.replace(new RegExp(`(?<![\\w./])(${any})(?![\\w$]|\\.[\\w"])`, 'g'), objectName) : text;
}

// tableLink leads to the page of a table, or of its owner.
/** @param {string} stored */
export function tableLink(stored) {
  const name = tables.get(stored)?.owner;
  return name ? link('table', {name: objectName(name)}, objectName(stored)) : objectName(stored);
}
