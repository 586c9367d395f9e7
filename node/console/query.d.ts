// Types for the JSDoc comments of the query editor (pages/query*.js). Only the type checker (.ci/lint) reads this file.

/** A row's values, in the order of the columns. */
type Values = unknown[];

/** A statement and its position in the editor. */
interface Piece {
  text: string; from: number; to: number;
  /** It is a selection that begins inside a transaction. */
  inTransaction?: boolean;
}

interface Token extends Piece { kind: 'comment' | 'string' | 'quoted' | 'word' | 'symbol' }

/** A table or view, as the schema tree and completion know it. Inside a database, keyspace is a schema. */
interface Relation {
  database: string; keyspace: string; name: string; view: boolean; columns: (Column & {kind?: string})[];
  series?: boolean; declared?: string[]; kind?: string; options?: string[];
}
interface Catalog { keyspaces: string[]; relations: Relation[] }

/** The choices of the toolbar, as members of a request. */
interface QuerySettings { database: string; keyspace: string; language: string; consistency: string }
interface PageAnswer extends QueryAnswer { engine: string; tag?: string; results?: PageAnswer[] }

/** What a chart shows. The numbers are column indexes; -1 is none. */
interface ChartChoice { kind: string; x: number; y: number[]; group: number }
interface ChartData {
  xs: number[];
  /** The names of the positions 0, 1, ..., if the horizontal axis is neither time nor a number. */
  categories?: string[];
  series: {label: string; values: (number | null)[]}[];
  notes: string[];
}

interface LoadAnswer {
  table: string;
  rows: number;
  rejects: number;
  overwritten: number;
  rounded: number;
  seconds: number;
  notes?: string[];
  rejected: {line: number; column?: string; reason: string; raw: string}[];
  preview?: {file: string; table?: string; keyspace?: string; columns: string[]; rows?: string[][]; rejects?: string[]};
}
