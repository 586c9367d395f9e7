// The generated client, with a login and failover. Nothing here is specific to the library.
import createClient from 'openapi-fetch';
import type {components, paths} from './api.js';

type Schemas = components['schemas'];

let nodes: string[] = [];
let current = 0;
let authorization = '';

const maxAttempts = 10;
const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

// failOver sends a request to one node after another, so each request must be safe to repeat.
async function failOver(request: Request): Promise<Response> {
  const {pathname, search} = new URL(request.url);
  const {method, headers} = request;
  const body = method === 'GET' ? null : await request.blob();
  headers.set('Authorization', authorization);
  for (let attempt = 1; ; attempt++) {
    const node = current;
    try {
      const signal = AbortSignal.timeout(30_000);
      const response = await fetch(new URL(pathname + search, nodes[node]), {method, headers, body, signal});
      if (response.status < 500 || attempt === maxAttempts) return response;
    } catch (error) {
      if (attempt === maxAttempts) throw error;
    }
    current = (node + 1) % nodes.length;
    await pause(200 * attempt);
  }
}

const api = createClient<paths, 'application/json' | 'application/problem+json'>({fetch: failOver});

function unwrap<T>({data, error}: {data?: T; error?: Schemas['Problem']}): T {
  if (data === undefined) throw new Error(error?.detail);
  return data;
}

export async function logIn(urls: string[], role: string, password: string) {
  [nodes, current] = [urls, 0];
  authorization = 'Basic ' + btoa(String.fromCharCode(...new TextEncoder().encode(`${role}:${password}`)));
  authorization = 'Bearer ' + unwrap(await api.POST('/v1/token', {params: {query: {for: '8h'}}})).token;
}

export async function query(body: Schemas['QueryRequest'], idempotencyKey?: string) {
  return unwrap(await api.POST('/v1/query', {body, params: {header: {'Idempotency-Key': idempotencyKey}}}));
}

export async function upload(keyspace: string, table: string, file: File) {
  return unwrap(await api.POST('/v1/load/{keyspace}/{table}', {
    params: {path: {keyspace, table}},
    headers: {'Content-Type': 'application/octet-stream'},
    body: file,
    bodySerializer: (bytes) => bytes,
  }));
}

// changes yields the lines of a change stream. When the stream breaks or times out, it resumes at the last position.
export async function* changes(table: string) {
  for (let from = 'now'; ; await pause(200)) {
    const params = {path: {table}, query: {from, progress: true}};
    const stream = unwrap(await api.GET('/v1/changes/{table}', {params, parseAs: 'stream'}));
    const reader = stream?.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ''; ;) {
      const chunk = await reader?.read().catch(console.warn);
      if (!chunk || chunk.done) break;
      const texts = (rest + chunk.value).split('\n');
      rest = texts.pop() ?? '';
      for (const text of texts) {
        const line: Schemas['ChangeLine'] = JSON.parse(text);
        yield line;
        if ('position' in line) from = line.position ?? from;
      }
    }
  }
}
