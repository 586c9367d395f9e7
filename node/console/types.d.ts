// Types for the JSDoc comments in pages/. Only the type checker (.ci/lint) reads this file.

// Elements, as kit.js makes them.
type Child = Node | string | number;
type Children = Child | Child[];
type Attributes = Record<string, string | number | boolean | (() => unknown)>;

// The members of the routes' answers that the pages read. openapi.json has all of them.
interface Member {
  address: string;
  dc: string;
  rack: string;
  state: string;
  owns: number;
  load_bytes?: number;
  pending_hints: number;
  positions?: number[];
}
interface NodeAnswer { cluster: string; members: Member[] }
interface DoctorAnswer {
  checks: unknown[];
  findings: {severity: string; subject: string; problem: string; fix: string}[];
}

interface TableName { keyspace: string; table: string }
type SpaceMeasure = 'disk_bytes' | 'live_bytes' | 'waiting_bytes';
interface TablesAnswer {
  tables: (TableName & {nodes?: (Record<SpaceMeasure, number> & {counted?: unknown})[]; waits_for?: string})[];
  held_by: string[];
}
interface HotAnswer {
  seconds: number;
  reads: number;
  writes: number;
  partitions?: {table: string; partition: string; reads: number; writes: number; replicas: string[]}[];
}
interface RingAnswer { nodes: {address: string; state: string; ranges_copied: number; ranges_to_copy?: number}[] }
interface RepairAnswer {
  anti_entropy_target: string;
  ranges?: (TableName & {agreed_at?: string; total_rows_differed: number; problem?: string})[];
}

interface Statement { statement: string; keyspace?: string; seconds: number }
interface QueriesAnswer { queries: (Statement & {id: number; role?: string; client: string})[] }
interface SlowAnswer {
  slow_query_log_timeout: string;
  statements: (Statement & {times: number; most_seconds: number; last: string})[];
}

interface Column { name: string; type: string }
interface SchemaTable { name: string; columns: Column[] }
interface SchemaAnswer { keyspaces: {name: string; tables: SchemaTable[]}[] }

type Row = Record<string, unknown>;
interface QueryRequest { cql: string; consistency: string; page_size: number; page_state?: string }
interface QueryAnswer { columns: Column[]; rows: Row[]; warnings: string[]; page_state?: string }

// JSON source text access, which TypeScript's own declarations lack.
type Reviver = (key: string, value: unknown, context?: {source: string}) => unknown;
interface JSON { rawJSON(text: string): object }
