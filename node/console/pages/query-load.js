// The dialog that loads a file through /v1/load. A dry run shows what would be stored; nothing is written until the user
// presses Load, and Load sends exactly the options of the preview.
import {loginHeaders, urlOf} from './http.js';
import {bytes, html, note, problem, table} from './kit.js';
import {dottedName} from './names.js';
import {labelled} from './query-controls.js';
import {loadOptions} from './query-load-options.js';
import {idempotencyKey} from './query-rows.js';
import {counted} from './query-values.js';
import {verbatim} from './text.js';

const maxNameCharacters = 48;
const maxShownRejects = 100;

/**
 * Sends a file. Unlike fetch, XMLHttpRequest reports the progress of an upload.
 * @param {string} path
 * @param {File} file
 * @param {Record<string, string>} headers
 * @param {AbortSignal} signal
 * @param {HTMLProgressElement} progress
 * @returns {Promise<LoadAnswer>}
 */
const upload = (path, file, headers, signal, progress) =>
  new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open('POST', urlOf(path));
    for (const [name, value] of Object.entries({...loginHeaders(true), ...headers})) request.setRequestHeader(name, value);
    request.setRequestHeader('Content-Type', 'application/octet-stream');
    request.responseType = 'json';
    request.upload.onprogress = ({loaded, total}) =>
      loaded < total ? (progress.value = loaded / total) : progress.removeAttribute('value');
    request.onload = () =>
      request.status === 200
        ? resolve(request.response)
        : reject(new Error(request.response?.detail ?? `The node answered with status ${request.status}.`));
    request.onerror = () =>
      reject(
        new Error(
          'The upload broke off. Check that the node is up, that your role may write to the table, and that the file has not changed.',
        ),
      );
    request.onabort = () => reject(signal.reason);
    signal.onabort = () => request.abort();
    request.send(file);
  });

/**
 * Removes the loader's prefixes, which call the file "the body".
 * @param {string} message
 */
const withoutPrefixes = message =>
  message.replace(/^(\d+ rows were written\. )?(?:(?:load|the body[^:]*|cannot read the input): )+/, '$1');

/** @param {string} fileName */
function tableName(fileName) {
  const name = fileName
    .split('.')[0]
    .normalize('NFKD')
    .replace(/\p{Mark}/gu, '')
    .toLowerCase()
    .replace(/[^a-z0-9]+/g, '_')
    .replace(/^_|_$/g, '');
  return (/^[a-z]/.test(name) ? name : `file${name && '_'}${name}`).slice(0, maxNameCharacters);
}

/** @param {NonNullable<LoadAnswer['preview']>} preview */
function previewOf({file, columns, rows = [], rejects = [], keyspace, table: definition}) {
  const grid = table('Preview', columns, (rows ?? []).map(row => row.map(verbatim)));
  grid.querySelectorAll('th').forEach((head, i) => {
    const [, name = columns[i], type = ''] = columns[i].match(/^([^]*?) ([^ <]+(?:<.*>)?)$/) ?? [];
    head.replaceChildren(html('b', {}, name), html('small', {}, type));
  });
  const statements = [keyspace, definition].filter(Boolean).join(';\n\n');
  return [
    note(file),
    grid,
    ...rejects.map(reason => html('p', {class: 'warning'}, `Will be rejected: ${reason}`)),
    ...(statements
      ? [
          html(
            'details',
            {},
            html('summary', {}, 'Table definition'),
            html('pre', {class: 'plain', tabindex: 0}, statements),
          ),
        ]
      : []),
  ];
}

/**
 * @param {string} name of the table
 * @param {LoadAnswer} answer
 */
function reportOf(name, {rows, rejects, overwritten, rounded, seconds, rejected}) {
  const remarks = [
    overwritten && `${counted(overwritten, 'row')} replaced an earlier row with the same primary key.`,
    rounded && `Rounded: ${counted(rounded, 'value')}.`,
    rejects &&
      `Rejected: ${counted(rejects, 'row')}.${rejects > maxShownRejects ? ` The first ${maxShownRejects} follow.` : ''}`,
  ];
  const reasons = rejected
    .slice(0, maxShownRejects)
    .map(({line, column, reason, raw}) => [line, column ? `${column}: ${reason}` : reason, verbatim(raw)]);
  return [
    html(
      'p',
      {role: 'status'},
      html('b', {}, `Loaded ${counted(rows, 'row')} into ${name} in ${seconds.toFixed(2)} s.`),
    ),
    ...remarks.flatMap(text => (text ? [html('p', {class: 'warning'}, text)] : [])),
    ...(rejects ? [table('Rejected rows', ['Line', 'Reason', 'Row'], reasons)] : []),
  ];
}

/**
 * @typedef {object} LoadHost
 * @property {Catalog} catalog
 * @property {string} database
 * @property {string} keyspace or the schema, inside a database
 * @property {() => void} onWritten is called after a load, also one that failed: it may have created the table
 * @property {(table: {keyspace: string, name: string}) => void} preview
 */

export class LoadDialog {
  #keyspace = html('input', {list: 'load-keyspaces', autocapitalize: 'off', onchange: () => this.#check()});
  #table = html('input', {autocapitalize: 'off', onchange: () => this.#check()});
  #key = html('input', {autocapitalize: 'off', onchange: () => this.#check()});
  #options = loadOptions(() => this.#check());
  #form = html('fieldset');
  #output = html('div');
  #start = html('button', {class: 'first', onclick: () => this.#load()}, 'Load');
  #close = html('button', {onclick: () => (this.#writing ? this.#request.abort() : this.element.close())}, 'Close');
  #request = new AbortController();
  #writing = false;
  #file;
  #host;

  /**
   * @param {File} file
   * @param {LoadHost} host
   */
  constructor(file, host) {
    this.#file = file;
    this.#host = host;
    this.#keyspace.value = host.keyspace || host.catalog.keyspaces[0] || 'files';
    this.#table.value = tableName(file.name);
    this.#form.append(
      html(
        'div',
        {class: 'fields'},
        labelled(host.database ? `Schema of ${host.database}` : 'Keyspace', this.#keyspace),
        labelled('Table', this.#table),
        labelled('Primary key', this.#key),
      ),
      html(
        'datalist',
        {id: 'load-keyspaces'},
        host.catalog.keyspaces.map(name => new Option(name)),
      ),
      this.#options.element,
    );
    /** @type {HTMLDialogElement} */
    this.element = html(
      'dialog',
      {'aria-labelledby': 'load-title'},
      html('h2', {id: 'load-title'}, `Load ${file.name} (${bytes(file.size)})`),
      this.#form,
      this.#output,
      html('div', {class: 'controls'}, this.#start, this.#close),
    );
    this.element.oncancel = event => {
      if (this.#writing) event.preventDefault();
    };
    this.element.onclose = () => {
      this.#request.abort();
      this.element.remove();
    };
    this.#check();
  }

  #target() {
    const keyspace = this.#keyspace.value.trim(),
      name = this.#table.value.trim();
    return {
      keyspace,
      name,
      fullName: dottedName(this.#host.database, keyspace, name),
      exists: this.#host.catalog.relations.some(other => other.keyspace === keyspace && other.name === name),
    };
  }

  /**
   * Sends the file, and shows the progress. An earlier request is cancelled.
   * @param {boolean} dryRun
   */
  #send(dryRun) {
    const {keyspace, name, exists} = this.#target();
    const parameters = new URLSearchParams({
      ...this.#options.values(),
      create: String(!exists),
      'dry-run': String(dryRun),
    });
    if (this.#host.database) parameters.set('database', this.#host.database);
    if (!exists && this.#key.value.trim()) parameters.set('key', this.#key.value);
    const progress = html('progress', {'aria-label': 'Upload'});
    this.#output.replaceChildren(html('p', {role: 'status'}, progress, dryRun ? 'Reading the file…' : 'Writing rows…'));
    const path = `v1/load/${encodeURIComponent(keyspace)}/${encodeURIComponent(name)}?${parameters}`;
    const headers = dryRun ? {} : idempotencyKey(); // a browser may send the file again if the connection breaks
    return upload(path, this.#file, headers, this.#request.signal, progress);
  }

  /**
   * Shows a message of the loader, with buttons for the options that it suggests.
   * @param {string} text
   * @param {(text: string) => HTMLElement} show
   */
  #message(text, show) {
    return html(
      'div',
      {class: 'suggestion'},
      show(withoutPrefixes(text)),
      this.#options.suggestions(text),
    );
  }

  async #check() {
    this.#request.abort();
    const {signal} = (this.#request = new AbortController());
    const {keyspace, name, fullName, exists} = this.#target();
    this.#start.disabled = true;
    this.#key.disabled = exists;
    this.#key.placeholder = exists ? "the table's key" : 'row numbers';
    if (!keyspace || !name) return this.#output.replaceChildren(problem('Name a keyspace and a table.'));
    try {
      const {preview, notes = []} = await this.#send(true);
      const effect = exists
        ? `The rows go into the existing table ${fullName}, and replace rows with the same primary key.`
        : `Load creates the table ${fullName}${preview?.keyspace ? ' and its keyspace' : ''}.`;
      this.#output.replaceChildren(
        html('p', {role: 'status', class: exists ? 'warning' : ''}, `${effect} Nothing is written yet.`),
        ...(preview ? previewOf(preview) : []),
        ...notes.map(text => this.#message(text, note)),
      );
      this.#start.disabled = false;
    } catch (error) {
      if (!signal.aborted)
        this.#output.replaceChildren(this.#message(error instanceof Error ? error.message : String(error), problem));
    }
  }

  async #load() {
    const {signal} = (this.#request = new AbortController());
    const numbered = !this.#target().exists && !this.#key.value.trim(); // no file can be added to such a table
    this.#writing = this.#form.disabled = this.#start.hidden = true;
    this.#close.textContent = 'Cancel';
    this.#close.focus();
    try {
      const answer = await this.#send(false);
      this.#output.replaceChildren(...reportOf(this.#target().fullName, answer));
      this.#start.replaceWith(
        html(
          'button',
          {
            class: 'first',
            onclick: () => {
              this.element.close();
              this.#host.preview(this.#target());
            },
          },
          'Show rows',
        ),
      );
    } catch (error) {
      this.#output.replaceChildren(
        problem(signal.aborted ? 'Cancelled.' : withoutPrefixes(error instanceof Error ? error.message : String(error))),
        note(
          'The table and the rows that were already written remain. ' +
            `To try again, ${numbered ? 'drop the table and ' : ''}choose the file again.`,
        ),
      );
    }
    this.#writing = false;
    this.#close.textContent = 'Close';
    this.#host.onWritten();
  }
}
