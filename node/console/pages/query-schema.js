// The schema: fetched for completion, and shown as a tree of databases, schemas or keyspaces, tables and columns.
import {ask} from './http.js';
import {html, note, outdated, problem} from './kit.js';
import {dottedName, learn} from './names.js';
import {written} from './query-text.js';
import {timeOf} from './query-trend.js';

// /v1/schema lists only tables.
const viewColumns = `SELECT c.table_schema, c.table_name, c.column_name, c.data_type
  FROM information_schema.columns c JOIN information_schema.tables t USING (table_schema, table_name)
  WHERE t.table_type = 'VIEW' ORDER BY 1, 2, c.ordinal_position`;

/** @type {Record<string, string | undefined>} */
const keyKinds = {partition_key: 'partition key', clustering: 'clustering column'};

/**
 * Returns PostgreSQL's short name of a type, which fits the tree.
 * @param {string} type
 */
const shortened = type =>
  type
    .replace(/(\(\d\))? with time zone/, 'tz$1')
    .replace(' without time zone', '')
    .replace('character varying', 'varchar');

/**
 * @param {string} database
 * @returns {Promise<Relation[]>}
 */
async function fetchViews(database) {
  /** @type {{rows: Record<string, string>[]}} */
  const {rows} = await ask('v1/query', {body: {cql: viewColumns, database, language: 'sql', unpaged: true}});
  return [...Map.groupBy(rows, row => `${row.table_schema}.${row.table_name}`).values()].map(same => ({
    database,
    keyspace: same[0].table_schema,
    name: same[0].table_name,
    view: true,
    columns: same.map(row => ({name: row.column_name, type: row.data_type})),
  }));
}

/**
 * Groups the schema by database. The database '' has the keyspaces that belong to none.
 * @param {KeyspaceDefinition[]} keyspaces
 * @param {Relation[]} views
 */
function catalogsOf(keyspaces, views) {
  /** @type {Map<string, Catalog>} */
  const catalogs = new Map();
  for (const {name: stored, database = '', schema: keyspace = stored, tables, internal, temporary} of keyspaces) {
    if (internal || temporary) continue;
    const catalog = catalogs.get(database) ?? {keyspaces: [], relations: []};
    catalogs.set(database, catalog);
    catalog.keyspaces.push(keyspace);
    for (const {name, columns: all, series, declared_order: declared, kind: traits, options, holds, sequence} of tables) {
      if (holds && holds !== 'rollups') continue; // statements name a table of rollups
      const kind = holds ?? (sequence ? 'sequence' : traits);
      const columns = database ? declared.flatMap(name => all.filter(column => column.name === name)) : all;
      catalog.relations.push({database, keyspace, name, columns, view: false, series, declared, kind, options});
    }
    catalog.relations.push(...views.filter(view => view.database === database && view.keyspace === keyspace));
  }
  return catalogs;
}

export class SchemaTree {
  /** @type {Map<string, Catalog>} by database */
  catalogs = new Map();
  /** False once the node has refused SQL. It is not asked again, since each refusal counts as a failed request. */
  sqlEnabled = true;
  #filter = html('input', {
    type: 'search',
    placeholder: 'Filter',
    'aria-label': 'Filter the schema',
    oninput: () => this.#draw(),
  });
  #tree = html('div', {class: 'side-list'}, note('Loading…'));
  #problems = html('div');
  /** @type {Map<string, boolean>} what the user expanded or collapsed */
  #expanded = new Map();
  #refreshes = 0;
  #shown = 0;
  #host;

  /**
   * @param {{insert: (text: string) => void, preview: (relation: Relation) => void,
   *   chart: (table: Relation) => Promise<void>, onChange: () => void, database: () => string}} host
   */
  constructor(host) {
    this.#host = host;
    const refresh = html(
      'button',
      {onclick: () => this.refresh(), title: 'Refresh', 'aria-label': 'Refresh the schema'},
      '↻',
    );
    this.element = html(
      'div',
      {},
      html('div', {class: 'side-form'}, this.#filter, refresh),
      this.#tree,
      this.#problems,
    );
  }

  /** @returns {Catalog} that of the chosen database */
  get catalog() {
    return this.catalogs.get(this.#host.database()) ?? {keyspaces: [], relations: []};
  }

  /** Fetches all tables, and the views of the keyspaces and of the chosen database. */
  async refresh() {
    const refresh = ++this.#refreshes;
    /** @type {HTMLElement[]} */
    const problems = [];
    /** @param {string} database */
    const viewsOf = database =>
      fetchViews(database).catch(error => {
        if (error.message.includes('sql_enabled: false')) this.sqlEnabled = false;
        else problems.push(note(`Views are not listed: ${error.message}`));
        return [];
      });
    try {
      /** @type {DefinitionsAnswer} */
      const {keyspaces} = await ask('v1/schema');
      keyspaces.forEach(learn);
      const chosen = keyspaces.find(({database}) => database === this.#host.database())?.database;
      const views = this.sqlEnabled ? await Promise.all((chosen ? ['', chosen] : ['']).map(viewsOf)) : [];
      if (refresh < this.#shown) return; // a later request has overtaken this one
      this.#shown = refresh;
      const catalogs = catalogsOf(keyspaces, views.flat());
      const changed = JSON.stringify([...catalogs]) !== JSON.stringify([...this.catalogs]);
      this.catalogs = catalogs;
      if (changed || !keyspaces.length) this.#draw();
      if (refresh === this.#refreshes) this.#host.onChange();
    } catch (error) {
      this.#draw();
      problems.push(outdated(error));
    }
    this.#problems.replaceChildren(...problems);
  }

  #draw() {
    const filter = this.#filter.value.trim().toLowerCase();
    const items = [...this.catalogs].flatMap(([database, catalog]) => {
      const branches = this.#keyspaces(database, catalog, database.toLowerCase().includes(filter) ? '' : filter);
      if (!database || !branches.length) return branches;
      return [this.#branch(`${database}/`, database, true, [html('small', {}, 'database')], () => branches)];
    });
    const empty = filter
      ? 'Nothing matches.'
      : 'There are no keyspaces yet. Run CREATE DATABASE or CREATE KEYSPACE, or load a file.';
    this.#tree.replaceChildren(items.length ? html('ul', {class: 'tree', 'aria-label': 'Schema'}, items) : note(empty));
  }

  /**
   * @param {string} database
   * @param {Catalog} catalog
   * @param {string} filter
   */
  #keyspaces(database, catalog, filter) {
    /** @param {string} name */
    const matches = name => name.toLowerCase().includes(filter);
    return catalog.keyspaces.flatMap(keyspace => {
      const relations = catalog.relations.filter(
        relation =>
          relation.keyspace === keyspace &&
          (matches(`${database}.${keyspace}.${relation.name}`) || relation.columns.some(({name}) => matches(name))),
      );
      if (!relations.length && !matches(keyspace)) return [];
      return [
        this.#branch(`${database}/${keyspace}`, keyspace, true, database ? [html('small', {}, 'schema')] : [], () =>
          relations.map(relation => {
            const byColumn = !matches(`${database}.${keyspace}.${relation.name}`);
            return this.#relation(
              relation,
              relation.columns.filter(({name}) => !byColumn || matches(name)),
              byColumn,
            );
          }),
        ),
      ];
    });
  }

  /**
   * @param {Relation} relation
   * @param {Relation['columns']} columns
   * @param {boolean} open
   */
  #relation(relation, columns, open) {
    const path = dottedName(relation.database, relation.keyspace, relation.name),
      label = `Show rows of ${path}`;
    const extras = [
      ...(relation.view ? [html('small', {}, 'view')] : []),
      ...(relation.kind && relation.kind !== (relation.database ? 'transactional' : 'plain')
        ? [html('small', {title: [relation.kind, ...(relation.options ?? [])].join('\n')}, relation.kind)]
        : []),
      ...(this.sqlEnabled && timeOf(relation) ? [this.#chartButton(relation)] : []),
      html(
        'button',
        {class: 'action', title: label, 'aria-label': label, onclick: () => this.#host.preview(relation)},
        'Rows',
      ),
    ];
    return this.#branch(path, relation.name, open, extras, () =>
      columns.map(({name, type: stored, declared_type: type = stored, kind}) => {
        const key = keyKinds[kind ?? ''];
        const title = `${name} ${type}${key ? `, ${key}` : ''}`;
        return html(
          'li',
          {},
          html(
            'div',
            {class: 'side-row'},
            html(
              'button',
              {class: key ? 'name key' : 'name', title, onclick: () => this.#host.insert(written(name))},
              name,
            ),
            html('small', {title}, key ? `key · ${shortened(type)}` : shortened(type)),
          ),
        );
      }),
    );
  }

  /** @param {Relation} table */
  #chartButton(table) {
    const label = `Chart ${dottedName(table.database, table.keyspace, table.name)} over time`;
    const onclick = () => {
      this.#problems.replaceChildren();
      this.#host.chart(table).catch(error => this.#problems.replaceChildren(problem(error)));
    };
    return html('button', {class: 'action', title: label, 'aria-label': label, onclick}, 'Chart');
  }

  /**
   * @param {string} path
   * @param {string} name
   * @param {boolean} open unless the user chose otherwise
   * @param {HTMLElement[]} extras
   * @param {() => HTMLElement[]} children
   */
  #branch(path, name, open, extras, children) {
    const list = html('ul');
    /** @param {boolean} expanded */
    const expand = expanded => {
      button.ariaExpanded = String(expanded);
      list.replaceChildren(...(expanded ? children() : []));
    };
    /** @type {HTMLButtonElement} */
    const button = html(
      'button',
      {
        class: 'name',
        title: name,
        onclick: () => {
          this.#expanded.set(path, button.ariaExpanded !== 'true');
          expand(button.ariaExpanded !== 'true');
        },
      },
      name,
    );
    expand((open && Boolean(this.#filter.value)) || (this.#expanded.get(path) ?? open));
    return html('li', {}, html('div', {class: 'side-row'}, button, extras), list);
  }
}
