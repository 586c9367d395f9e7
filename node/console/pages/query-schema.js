// The schema: fetched for completion, and shown as a tree of keyspaces, tables and columns.
import {ask, html, note, problem} from './kit.js';
import {written} from './query-text.js';
import {timeOf} from './query-trend.js';

// /v1/schema lists only tables.
const viewColumns = `SELECT c.table_schema, c.table_name, c.column_name, c.data_type
  FROM information_schema.columns c JOIN information_schema.tables t USING (table_schema, table_name)
  WHERE t.table_type = 'VIEW' ORDER BY 1, 2, c.ordinal_position`;

/** @type {Record<string, string | undefined>} */
const keyKinds = {partition_key: 'partition key', clustering: 'clustering column'};

/** @returns {Promise<Relation[]>} */
async function fetchViews() {
  /** @type {{rows: Record<string, string>[]}} */
  const {rows} = await ask('v1/query', {body: {cql: viewColumns, language: 'sql', unpaged: true}});
  return [...Map.groupBy(rows, row => `${row.table_schema}.${row.table_name}`).values()].map(same => ({
    keyspace: same[0].table_schema,
    name: same[0].table_name,
    view: true,
    columns: same.map(row => ({name: row.column_name, type: row.data_type})),
  }));
}

export class SchemaTree {
  /** @type {Catalog} */
  catalog = {keyspaces: [], relations: []};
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
  #host;

  /**
   * @param {{insert: (text: string) => void, preview: (relation: Relation) => void,
   *   chart: (table: Relation) => Promise<void>, onChange: () => void}} host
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

  async refresh() {
    /** @type {HTMLElement[]} */
    const problems = [];
    try {
      /** @type {[SchemaAnswer, Relation[]]} */
      const [{keyspaces}, views] = await Promise.all([
        ask('v1/schema'),
        this.sqlEnabled
          ? fetchViews().catch(error => {
              if (error.message.includes('sql_enabled: false')) this.sqlEnabled = false;
              else problems.push(note(`Views are not listed: ${error.message}`));
              return [];
            })
          : [],
      ]);
      const tables = keyspaces.flatMap(({name: keyspace, tables}) =>
        tables.map(({name, columns, series, declared_order: declared, kind, options}) => ({
          keyspace,
          name,
          columns,
          view: false,
          series,
          declared,
          kind,
          options,
        })),
      );
      const catalog = {keyspaces: keyspaces.map(({name}) => name), relations: [...tables, ...views]};
      const changed = JSON.stringify(catalog) !== JSON.stringify(this.catalog);
      this.catalog = catalog;
      if (changed || !keyspaces.length) this.#draw();
      this.#host.onChange();
    } catch (error) {
      this.#draw();
      problems.push(problem(error));
    }
    this.#problems.replaceChildren(...problems);
  }

  #draw() {
    const filter = this.#filter.value.trim().toLowerCase();
    /** @param {string} name */
    const matches = name => name.toLowerCase().includes(filter);
    const items = this.catalog.keyspaces.flatMap(keyspace => {
      const relations = this.catalog.relations.filter(
        relation =>
          relation.keyspace === keyspace &&
          (matches(`${keyspace}.${relation.name}`) || relation.columns.some(({name}) => matches(name))),
      );
      if (!relations.length && !matches(keyspace)) return [];
      return [
        this.#branch(keyspace, keyspace, true, [], () =>
          relations.map(relation => {
            const byColumn = !matches(`${keyspace}.${relation.name}`);
            return this.#relation(
              relation,
              relation.columns.filter(({name}) => !byColumn || matches(name)),
              byColumn,
            );
          }),
        ),
      ];
    });
    const empty = filter ? 'Nothing matches.' : 'There are no keyspaces yet. Run CREATE KEYSPACE, or load a file.';
    this.#tree.replaceChildren(items.length ? html('ul', {class: 'tree', 'aria-label': 'Schema'}, items) : note(empty));
  }

  /**
   * @param {Relation} relation
   * @param {Relation['columns']} columns
   * @param {boolean} open
   */
  #relation(relation, columns, open) {
    const path = `${relation.keyspace}.${relation.name}`,
      label = `Show rows of ${path}`;
    const extras = [
      ...(relation.view ? [html('small', {}, 'view')] : []),
      ...(relation.kind && relation.kind !== 'plain'
        ? [html('small', {title: relation.options?.join('\n') ?? ''}, relation.kind)]
        : []),
      ...(this.sqlEnabled && timeOf(relation) ? [this.#chartButton(relation)] : []),
      html(
        'button',
        {class: 'action', title: label, 'aria-label': label, onclick: () => this.#host.preview(relation)},
        'Rows',
      ),
    ];
    return this.#branch(path, relation.name, open, extras, () =>
      columns.map(({name, type, kind}) => {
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
            html('small', {title}, key ? `key · ${type}` : type),
          ),
        );
      }),
    );
  }

  /** @param {Relation} table */
  #chartButton(table) {
    const label = `Chart ${table.keyspace}.${table.name} over time`;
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
