// Requests to the node, and the login that they carry. All tabs of a node's console share the login.

export const loginKey = `login ${location.pathname}`;

/**
 * Returns the last login on the login page. It has no token after a logout.
 * @returns {{role: string, token?: string} | undefined}
 */
export function storedLogin() {
  try {
    return JSON.parse(localStorage[loginKey]);
  } catch {
    return undefined; // there was none, or the browser blocks storage
  }
}

/** @param {{role: string, token?: string}} login */
export const storeLogin = login => localStorage.setItem(loginKey, JSON.stringify(login));

/** @param {string} path */
export const urlOf = path => location.origin + location.pathname + path;

/**
 * The Basic credentials of a login in this page, which are never stored. They replace the token once a node has refused it,
 * as nodes behind a load balancer do if they share no certificate authority.
 * @type {{header: string, until: number} | undefined}
 */
let password;
let tokenRefused = false;

/** @param {{header: string, until: number}} [credentials] none after a logout */
export function keepPassword(credentials) {
  password = credentials;
}

const passwordHeader = () => (password && Date.now() < password.until ? password.header : undefined);

/**
 * Returns the headers of every request. Nodedb-Console keeps the browser's own login dialog away.
 * @param {boolean} [preferPassword] for a request that must not depend on the token
 * @returns {Record<string, string>}
 */
export function loginHeaders(preferPassword = tokenRefused) {
  const token = storedLogin()?.token;
  return {'Nodedb-Console': '1', ...token && {Authorization: preferPassword && passwordHeader() || `Bearer ${token}`}};
}

/** A response with an error status. */
export class Refusal extends Error {
  /** @param {Problem} problem */
  constructor(problem) {
    super(problem.detail);
    this.problem = problem;
  }
}

/**
 * @param {unknown} error
 * @param {number} status
 * @returns {error is Refusal}
 */
export const hasStatus = (error, status) => error instanceof Refusal && error.problem.status === status;

/**
 * Sends a request, and returns a response of any status. The window gets the event "unauthenticated" if the node
 * requires a new login, and "unreachable" if the connection fails.
 * @param {string} path
 * @param {RequestInit & {headers?: Record<string, string>}} [options]
 * @returns {Promise<Response>}
 */
export async function send(path, {signal = AbortSignal.timeout(15000), headers, ...options} = {}) {
  const sentToken = !tokenRefused;
  const response = await fetch(urlOf(path), {...options, signal, headers: {...loginHeaders(), ...headers}}).catch(error => {
    if (error.name === 'AbortError') throw error;
    if (error.name !== 'TimeoutError') dispatchEvent(new Event('unreachable'));
    throw new Error('This node does not respond.');
  });
  if (response.status === 401 && sentToken && passwordHeader()) { // the node has run nothing
    tokenRefused = true;
    return send(path, {...options, signal, headers});
  }
  if (response.status === 401) dispatchEvent(new Event('unauthenticated'));
  return response;
}

/**
 * Throws the problem of a response that has an error status.
 * @param {Response} response
 */
export async function accepted(response) {
  if (response.ok) return response;
  const {status} = response;
  const problem = await response.json().catch(() => ({})); // a proxy may answer in HTML
  throw new Refusal({detail: `The request failed with HTTP status ${status}.`, ...problem, status});
}

/**
 * Returns the text of a route's response, or throws its problem.
 * @param {string} path
 * @param {{signal?: AbortSignal, body?: object, headers?: Record<string, string>}} [options]
 */
export async function askForText(path, {signal, body, headers} = {}) {
  const post = body && {method: 'POST', headers: {'Content-Type': 'application/json', ...headers}, body: JSON.stringify(body)};
  return (await send(path, {signal, ...post}).then(accepted)).text();
}

/**
 * Returns a route's JSON response, or throws its problem. Stored values require parseExact instead.
 * @template T
 * @param {string} path
 * @param {{signal?: AbortSignal, body?: object}} [options]
 * @returns {Promise<T>}
 */
export const ask = async (path, options) => JSON.parse(await askForText(path, options));
