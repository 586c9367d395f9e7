// The query page: joins the editor, the toolbar, the side panel, the results and the dialog that loads a file.
import {html, note} from './kit.js';
import {completion} from './query-complete.js';
import {labelled, picker, switcher} from './query-controls.js';
import {createEditor} from './query-editor.js';
import {historyList, keepDraft, keepForTab, recall, savedList} from './query-library.js';
import {LoadDialog} from './query-load.js';
import {preferChart} from './query-result.js';
import {Runner} from './query-run.js';
import {SchemaTree} from './query-schema.js';
import {readAsInDatabase, written} from './query-text.js';
import {defaultDatabase} from './query-transactions.js';
import {trendQuery} from './query-trend.js';
import {stylesheet} from './stylesheet.js';
import {escaped} from './text.js';

stylesheet('query.css');

const firstStatement = 'SELECT cluster_name, data_center, rack FROM system.local';
const previewRows = 100;
const unlistedKeyspaces = /^(system(_|$)|pg_|information_schema$)/;
const languages = [
  ['sql', 'SQL'],
  ['auto', 'CQL first'],
];
const levels = ['LOCAL_QUORUM', 'QUORUM', 'LOCAL_ONE', 'ONE', 'ALL'];

class QueryPage {
  /** @type {Partial<QuerySettings>} */
  #chosen = recall('sessionStorage', 'settings', {});
  /** @type {URLSearchParams | undefined} A link must not move a running script to another database. */
  #waitingLink;
  #database = picker([], '', database => this.#enter(database));
  #keyspace = picker([], '', keyspace => this.#choose({keyspace}));
  #keyspaceField = labelled('Keyspace', this.#keyspace);
  #language = picker(languages, '', language => this.#choose({language}));
  #noSQL = note('SQL is disabled on this node (sql_enabled: false), so there are no joins, views or query plans.');
  #cancel = html('button', {disabled: '', onclick: () => this.#runner.cancel()}, 'Cancel');

  editor = createEditor({
    text: recall('sessionStorage', 'draft', firstStatement),
    complete: completion(() => ({catalog: this.schema.catalog, keyspace: this.#settings().keyspace})),
    onChange: keepDraft,
    keys: {
      'Mod-Enter': () => this.#run(this.editor.chosen()),
      'Shift-Mod-Enter': () => this.#run(this.editor.all()),
      'Mod-s': () => this.#startSaving(),
    },
  });

  /** @type {SchemaTree} */
  schema = new SchemaTree({
    insert: text => this.editor.insert(text),
    preview: table => this.#preview(table),
    chart: table => this.#chart(table),
    onChange: () => this.#followSchema(),
    database: () => this.#chosen.database ?? '',
  });

  /** @type {Runner} */
  #runner = new Runner({
    settings: () => this.#settings(),
    sqlEnabled: () => this.schema.sqlEnabled,
    script: () => this.editor.text(),
    onBusy: busy => this.#showBusy(busy),
    onChoose: change => this.#choose(change),
    onSchemaChange: () => this.schema.refresh(),
    moveTo: position => this.editor.moveTo(position),
  });

  #history = historyList(text => this.editor.add(text));
  #saved = savedList(
    () => {
      const pieces = this.editor.chosen();
      const {database, keyspace} = this.#settings();
      return {text: this.editor.text().slice(pieces[0]?.from, pieces.at(-1)?.to ?? 0), database, keyspace};
    },
    ({text, keyspace, database = ''}) => {
      this.#enter(database);
      this.#choose({keyspace});
      this.editor.add(text);
    },
  );

  #panel = html('div');
  #panels = switcher('Side panel', ['Schema', 'Saved', 'History'], name =>
    this.#panel.replaceChildren(
      (name === 'Schema' ? this.schema : name === 'Saved' ? this.#saved : this.#history).element,
    ),
  );

  #runButtons = [
    html(
      'button',
      {
        class: 'first',
        title: 'Run the statement at the cursor, or the selection (Ctrl+Enter)',
        onclick: () => this.#run(this.editor.chosen()),
      },
      'Run',
    ),
    html(
      'button',
      {title: 'Run every statement (Ctrl+Shift+Enter)', onclick: () => this.#run(this.editor.all())},
      'Run all',
    ),
  ];

  #planButtons = [
    html(
      'button',
      {title: 'Show the plan without running the query', onclick: () => this.#run(this.editor.chosen(), 'EXPLAIN ')},
      'Explain',
    ),
    html(
      'button',
      {
        title: 'Run the query, and show its plan with rows and time',
        onclick: () => this.#run(this.editor.chosen(), 'EXPLAIN ANALYZE '),
      },
      'Analyze',
    ),
  ];

  constructor() {
    const {consistency} = this.#settings();
    const file = html('input', {
      type: 'file',
      hidden: '',
      onchange: () => {
        this.#load(file.files?.[0]);
        file.value = '';
      },
    });
    const settings = html(
      'div',
      {class: 'controls settings'},
      labelled('Database', this.#database),
      this.#keyspaceField,
      labelled('Language', this.#language),
      labelled(
        'Consistency',
        picker(
          levels.map(level => [level, level]),
          consistency,
          consistency => this.#choose({consistency}),
        ),
      ),
    );
    const load = html('button', {class: 'last', onclick: () => file.click()}, 'Load a file…');
    /** @type {HTMLElement} */
    this.element = html(
      'div',
      {class: 'query-page'},
      html(
        'section',
        {class: 'script', 'aria-label': 'Editor'},
        settings,
        this.#noSQL,
        this.editor.element,
        html('div', {class: 'controls'}, this.#runButtons, this.#planButtons, this.#cancel, load, file),
      ),
      this.#runner.element,
      html(
        'section',
        {class: 'side', 'aria-label': 'Schema, saved queries and history'},
        this.#panels.element,
        this.#panel,
      ),
    );
    this.#panels.choose('Schema');
    this.#showSettings();
    this.#acceptDrops();
  }

  /** @returns {QuerySettings} */
  #settings() {
    const {keyspaces} = this.schema.catalog;
    return {
      database: '',
      keyspace: keyspaces.length === 1 ? keyspaces[0] : '',
      language: 'sql',
      consistency: levels[0],
      ...this.#chosen,
      ...(this.#chosen.database && {language: 'sql'}),
      ...(!this.schema.sqlEnabled && {language: 'auto'}),
    };
  }

  /** @param {Partial<QuerySettings>} change */
  #choose(change) {
    keepForTab('settings', Object.assign(this.#chosen, change));
    this.#showSettings();
  }

  /** @param {string} database '' is none */
  #enter(database) {
    if (database === this.#settings().database || !this.#cancel.disabled) return; // a running script stays where it is
    this.#choose({database, keyspace: database && 'public'});
    this.schema.refresh();
  }

  /**
   * Shows the statement of a link, in the database and the keyspace or schema that the link names.
   * @param {URLSearchParams} address
   */
  follow(address) {
    const [database, keyspace] = [address.get('database'), address.get('keyspace')];
    this.#waitingLink = database !== null && !this.#cancel.disabled ? address : undefined;
    if (this.#waitingLink) return;
    if (database !== null) this.#choose({database, keyspace: keyspace ?? (database && 'public')});
    const statement = address.get('cql') ?? '';
    if (['', firstStatement].includes(this.editor.text())) this.editor.replace(statement);
    else if (statement) this.editor.add(statement); // the user's draft stays
    this.schema.refresh();
  }

  /** Leaves a database or keyspace that was dropped. A running script stays where it is. */
  #leaveDropped() {
    const {database = '', keyspace} = this.#chosen;
    if (!this.#cancel.disabled || database === defaultDatabase) return;
    if (database && !this.schema.catalogs.has(database)) return this.#choose({database: '', keyspace: ''});
    if (!keyspace || unlistedKeyspaces.test(keyspace) || this.schema.catalog.keyspaces.includes(keyspace)) return;
    if (database || !this.schema.catalogs.has(keyspace)) this.#choose({keyspace: database && 'public'});
  }

  /** Enters a cluster's only database, unless the user has chosen otherwise or there are keyspaces. */
  #followSchema() {
    this.#leaveDropped();
    const databases = [...this.schema.catalogs.keys()];
    if (this.#chosen.database === undefined && databases.length === 1 && this.schema.sqlEnabled) this.#enter(databases[0]);
    this.#showSettings();
  }

  #showSettings() {
    const {database, keyspace, language} = this.#settings();
    readAsInDatabase(Boolean(database));
    const databases = new Set(['', ...this.schema.catalogs.keys(), database]);
    this.#database.replaceChildren(...[...databases].map(name => new Option(escaped(name) || 'None', name)));
    this.#database.value = database;
    this.#keyspaceField.children[0].textContent = database ? 'Schema' : 'Keyspace';
    if (keyspace) this.#chosen.keyspace = keyspace; // a second keyspace must not undo the default
    const names = new Set([database && 'public', ...this.schema.catalog.keyspaces, keyspace]);
    this.#keyspace.replaceChildren(...[...names].map(name => new Option(escaped(name) || 'None', name)));
    this.#keyspace.value = keyspace;
    this.#language.value = language;
    this.#noSQL.hidden = this.schema.sqlEnabled;
    for (const control of [this.#language, ...this.#planButtons]) control.disabled = !this.schema.sqlEnabled;
    this.#language.disabled ||= Boolean(database);
  }

  /** @param {boolean} busy */
  #showBusy(busy) {
    this.#cancel.disabled = !busy;
    this.#database.disabled = busy;
    this.element.classList.toggle('busy', busy);
    // A disabled button would lose the focus.
    for (const button of [...this.#runButtons, ...this.#planButtons]) button.ariaDisabled = String(busy);
    if (!busy && this.#waitingLink) this.follow(this.#waitingLink);
  }

  /**
   * @param {Piece[]} pieces
   * @param {string} [prefix]
   */
  #run(pieces, prefix) {
    if (!this.#cancel.disabled) return;
    this.#history.add(pieces.map(piece => piece.text));
    this.#runner.run(pieces, prefix);
  }

  /** @param {{database: string, keyspace: string, name: string}} table */
  #preview({database, keyspace, name}) {
    this.#enter(database);
    this.#addAndRun(`SELECT * FROM ${written(keyspace)}.${written(name)} LIMIT ${previewRows}`);
  }

  /** @param {Relation} table */
  async #chart(table) {
    const text = await trendQuery(table, this.#settings().consistency);
    this.#enter(table.database);
    preferChart();
    this.#addAndRun(text);
  }

  /** @param {string} text */
  #addAndRun(text) {
    this.editor.add(text);
    // Not editor.chosen(): after an unfinished batch or string, that would include the user's own text.
    const from = this.editor.text().lastIndexOf(text);
    this.#run([{text, from, to: from + text.length}]);
  }

  #startSaving() {
    this.#panels.choose('Saved');
    this.#saved.focus();
  }

  /** @param {File | undefined} file */
  async #load(file) {
    if (!file) return;
    await this.schema.refresh();
    if (!this.element.isConnected || this.element.querySelector('dialog')) return;
    const {database, keyspace} = this.#settings();
    const {element} = new LoadDialog(file, {
      catalog: this.schema.catalog,
      database,
      keyspace,
      onWritten: () => this.schema.refresh(),
      preview: table => this.#preview({...table, database}),
    });
    this.element.append(element);
    element.showModal();
  }

  #acceptDrops() {
    for (const type of /** @type {const} */ (['dragover', 'dragleave', 'drop'])) {
      addEventListener(type, event => {
        if (!this.element.isConnected || !event.dataTransfer?.types.includes('Files')) return;
        event.preventDefault();
        const single = event.dataTransfer.items.length <= 1 && !this.element.querySelector('dialog');
        event.dataTransfer.dropEffect = single ? 'copy' : 'none';
        this.element.dataset.drop =
          type !== 'dragover' ? '' : single ? 'Drop the file to preview it' : 'Load one file at a time';
        if (type === 'drop' && single) this.#load(event.dataTransfer.files[0]);
      });
    }
  }
}

/** @type {QueryPage | undefined} It outlives visits to other pages, with its results. */
let page;

/**
 * A statement in the address is only shown: a link must not run anything.
 * @param {URLSearchParams} address
 */
export function query(address) {
  page ??= new QueryPage();
  if (address.has('cql')) {
    page.follow(address);
    history.replaceState(null, '', '#query'); // so that a reload keeps later edits
  } else {
    page.schema.refresh();
  }
  return [page.element];
}
