// Types for the JSDoc comments in pages/. Only the type checker (.ci/lint) reads this file.

// Elements, as kit.js makes them.
type Child = Node | string | number;
type Children = Child | Child[];
type Drawn = Node | Node[] | Promise<Node | Node[]>;
type Attributes = Record<string, string | number | boolean | (() => unknown)>;

// The members of the routes' answers that the pages read. openapi.json has all of them.
interface Problem { status: number; detail: string; code?: number; confirm_sql?: boolean }

interface SpansAnswer {
  ordered?: {table: string; spans: {after: string; from: string; replicas: string[]; moving_to?: string[]}[]}[];
}

interface RingNode {
  host_id: string;
  address: string;
  dc: string;
  rack: string;
  state: string;
  release?: string;
  emptied?: boolean;
  tokens: number;
  data_bytes: number;
  commit_log_bytes: number;
  unreported?: boolean;
  disk_stalled?: boolean;
  unhealthy?: boolean;
  pending_hints: number;
  ranges_copied: number;
  ranges_to_copy?: number;
  open?: boolean;
  cql_address?: string;
  http_address?: string;
}
interface Member extends RingNode { owns: number; positions?: number[] }
interface Datacenter { name: string; status: string; links?: {to: string; round_trip_seconds?: number; lag_seconds: number}[] }
interface BrokenLink { from: string; to: string }
interface Tolerance { nodes: number; down: number; summary: string }
interface NodeAnswer {
  cluster: string; members: Member[]; datacenters?: Datacenter[]; broken_links?: BrokenLink[]; fault_tolerance?: Tolerance;
}
interface Outage { datacenters?: string[]; racks?: string[]; levels?: string[]; writes: boolean; schema_changes: boolean; failover?: string }
interface Finding { check: string; severity: string; subject: string; problem: string; fix: string }
interface DoctorAnswer {
  checks: unknown[];
  findings: Finding[];
  exposures?: {keyspaces: string[]; outages: Outage[]}[];
}

interface TableName { keyspace: string; table: string }
type SpaceMeasure = 'disk_bytes' | 'live_bytes' | 'waiting_bytes';
interface NodeSpace extends Record<SpaceMeasure, number> { address: string; counted?: string }
interface TableSpace extends TableName { nodes?: NodeSpace[]; unreported?: string[]; waits_for?: string }
interface RowCount { table: string; rows: number; status: string; error?: string }
interface TablesAnswer {
  now: string;
  tables: TableSpace[];
  held_by: string[];
}
interface TopPartition { key: string; value: number }
interface TableStatsAnswer {
  tables: {
    counted: string | null;
    max_partition_bytes: number;
    tombstones_per_read: Record<'reads' | 'p50' | 'p99' | 'max', number>;
    top_partitions?: Record<'by_bytes' | 'by_tombstones', TopPartition[]>;
  }[];
}
interface TableDefinition {
  name: string;
  columns: {
    name: string; type: string; kind: string; clustering_order: string;
    sql_type?: string; declared_type?: string; default?: string; not_null?: boolean; comment?: string;
  }[];
  declared_order: string[];
  comment: string;
  default_time_to_live: number;
  gc_grace_seconds: number;
  kind: string;
  options?: string[];
  memory: boolean;
  cdc?: boolean;
  series?: boolean;
  sequence?: boolean;
  holds?: string;
  part_of?: string;
  hidden_tables?: {name: string; holds: string}[];
}
interface KeyspaceDefinition {
  name: string; database?: string; schema?: string; internal?: boolean; temporary?: boolean;
  replication: Record<string, string>; auto_replication?: boolean; tables: TableDefinition[];
}
interface DefinitionsAnswer { keyspaces: KeyspaceDefinition[] }
interface HotAnswer {
  seconds: number;
  reads: number;
  writes: number;
  unheard: string[];
  transactions?: {
    committed: number; failed: number; retries: number;
    conflicts: {table: string; partition: string; conflicts: number}[];
  };
  partitions?: {table: string; partition: string; reads: number; writes: number; replicas: string[]}[];
}
interface RingAnswer { cluster: string; self?: string; nodes: RingNode[]; fault_tolerance?: Tolerance }
interface RepairRange extends TableName { agreed_at?: string; total_rows_differed: number; problem?: string }
interface RepairAnswer { now: string; anti_entropy_target: string; ranges?: RepairRange[]; unheard?: string[] }

type Series = Record<string, (number | null)[] | undefined>;
interface HistoryEvent { time: string; kind: string; subject: string; detail?: string; seen_by: number }
interface HistoryAnswer {
  from: number;
  to: number;
  step_seconds: number;
  times: number[];
  partial: boolean[];
  series: Series;
  nodes: {address: string; status: string; series?: Series}[];
  events: HistoryEvent[];
}

interface Statement { statement: string; keyspace?: string; role?: string; seconds: number }
interface StatementsAnswer {
  statements: (Statement & Record<'calls' | 'errors' | 'running' | 'p99_seconds' | 'rows_read' | 'rows_returned', number> & {scans: boolean})[];
  unheard: string[];
}
interface QueriesAnswer {
  queries: (Statement & {id: number; node: string; client: string; progress?: {phase?: string; rows_done: number; percent?: number}})[];
  unheard: string[];
}
interface JobsAnswer {
  jobs: {
    name: string; state: string; done: number; total: number; unit?: string; runs: number; failures: number;
    last_run?: string; last_error?: string; last_error_at?: string;
  }[];
}
interface WorkUsage {
  class: string; owner?: string; cores: number; waiting: number; cpu_seconds: number; wait_seconds: number; behind?: boolean;
}
interface UsageAnswer { cores: number; classes: WorkUsage[]; owners: WorkUsage[] }
interface LocksAnswer {
  waits: {
    node: string; pid: number; blocking_node: string; blocking_pid: number; blocker_waits: boolean; lock: string; mode: string; seconds: number;
  }[];
}

interface SlowAnswer {
  slow_query_log_timeout: string;
  statements: (Statement & {times: number; most_seconds: number; last: string})[];
  unheard: string[];
}

interface Column { name: string; type: string; sql_type?: string; declared_type?: string }

type Row = Record<string, unknown>;
interface QueryAnswer { columns: Column[]; rows: Row[]; warnings: string[]; page_state?: string }

// A line of GET /v1/changes.
interface ChangeLine {
  op?: string; scope?: string; key?: Row | null; after?: Row | null; ttl?: number; ts_ms?: number;
  elements?: Record<string, {cleared: boolean; put: unknown[]; removed: unknown[]}>;
  range?: {start: Row | null; start_inclusive: boolean; end: Row | null; end_inclusive: boolean};
  position?: string;
  error?: Problem;
}
