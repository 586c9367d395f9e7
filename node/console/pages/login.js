// The login page, and the role's name and the logout in the header. The password is traded for a token, and is not stored.
// The login page appears only in a page that has loaded no data, and the console then starts in that same page.
import {accepted, keepPassword, loginKey, send, storedLogin, storeLogin, urlOf} from './http.js';
import {html, note, problem} from './kit.js';

const loginHours = 12;
let ownRole = '';

/** Returns the role of this page, however it has logged in, or '' on a node without logins. */
export const currentRole = () => ownRole;

/** @param {{role: string, token?: string}} login a login, or without a token a logout */
function changeLogin(login) {
  if (!login.token || login.role !== (storedLogin() ?? login).role) sessionStorage.clear(); // the editor's draft and history
  storeLogin(login);
}

// restart reloads the page, which ends its requests and drops all that it has loaded.
function restart() {
  keepPassword(undefined);
  location.reload();
}

// logOut ends the token on all nodes. The browser forgets it even if that fails, and the login page then says so.
async function logOut() {
  const headers = {Authorization: `Bearer ${storedLogin()?.token}`, 'Nodedb-Console': '1'};
  const request = fetch(urlOf('v1/logout'), {method: 'POST', headers, keepalive: true, signal: AbortSignal.timeout(15000)});
  changeLogin({role: ''});
  document.body.className = 'logged-out';
  const response = await request.catch(() => undefined);
  if (!response?.ok && response?.status !== 401) history.replaceState({tokenStays: true}, '');
  restart();
}

// endLogin restarts with the login page, even if the next node that the page reaches accepts the token.
function endLogin() {
  if (!isLoggedIn()) return;
  document.body.className = 'logged-out';
  history.replaceState({loginEnded: true}, '');
  restart();
}

// followOtherTab does what a login or a logout did in another tab.
/** @param {StorageEvent} event */
function followOtherTab({key, oldValue}) {
  if (key !== loginKey) return;
  const login = storedLogin();
  if (!login?.token || oldValue && login.role !== JSON.parse(oldValue).role) sessionStorage.clear();
  else if (oldValue && isLoggedIn()) return; // only the token is new
  restart();
}

/** @type {(role: string, password: string) => Promise<void>} */
async function logIn(role, password) {
  const header = `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${role}:${password}`)))}`;
  const response = await send(`v1/token?for=${loginHours}h`, {method: 'POST', headers: {Authorization: header}});
  const {token} = await (await accepted(response)).json();
  changeLogin({role, token});
  keepPassword({header, until: Date.now() + loginHours * 3600e3});
}

/** @param {(role: string) => void} onLogin */
function showLoginPage(onLogin) {
  const last = storedLogin();
  const role = html('input', {name: 'username', autocomplete: 'username', autocapitalize: 'off', required: ''});
  const password = html('input', {name: 'password', type: 'password', autocomplete: 'current-password', required: ''});
  const button = html('button', {class: 'first'}, 'Log in');
  const message = html('div', {}, last?.token ? note('Your login has ended. Log in again to continue.') : []);
  if (history.state?.tokenStays) {
    history.replaceState(null, '');
    message.append(note('This browser has logged out, but the cluster could not end its token. ' +
      "If someone may have copied the token, change the role's password."));
  }
  const form = html('form', {class: 'login'}, html('h1', {}, 'Log in'), note(`to the cluster at ${location.host}`),
    html('label', {}, 'Role', role), html('label', {}, 'Password', password), message, button);
  form.onsubmit = async event => {
    event.preventDefault();
    button.disabled = true;
    try {
      await logIn(role.value, password.value);
      form.remove();
      document.body.className = '';
      onLogin(role.value);
    } catch (error) {
      message.replaceChildren(problem(error));
      button.disabled = false;
      password.select();
    }
  };
  document.body.className = 'logged-out';
  document.title = 'Log in · nodedb';
  document.querySelector('main')?.replaceChildren(form);
  if (last?.token) role.value = last.role;
  (role.value ? password : role).focus();
}

// openWithToken opens a link to one of the node's routes. If the browser followed it, it would ask for a password.
/** @param {HTMLAnchorElement} link */
function openWithToken(link) {
  link.onclick = async event => {
    event.preventDefault();
    const text = await (await send(link.getAttribute('href') ?? '')).text();
    if (isLoggedIn()) open(URL.createObjectURL(new Blob([text], {type: 'text/plain; charset=utf-8'})));
  };
}

/** Reports whether the console may show its pages, which it always may on a node without logins. */
export const isLoggedIn = () => !document.body.classList.contains('logged-out');

/** Waits for a login and shows the role's name, if the node requires a login. */
export async function checkLogin() {
  addEventListener('storage', followOtherTab);
  addEventListener('pageshow', ({persisted}) => persisted && restart()); // Back, perhaps after a logout
  const ended = history.state?.loginEnded;
  if (ended) history.replaceState(null, '');
  const response = await send('', {method: 'HEAD', cache: 'no-store'}).catch(() => undefined); // the banner reports it
  let role = decodeURIComponent(response?.headers.get('Nodedb-Role') ?? '');
  const loggedOut = role && storedLogin() && !storedLogin()?.token; // a password that the browser has saved must not undo it
  if (ended || loggedOut || response?.status === 401) role = await new Promise(showLoginPage);
  addEventListener('unauthenticated', endLogin);
  ownRole = role || (response?.ok ? '' : storedLogin()?.role ?? '');
  if (!role) return;
  // Without a token, a certificate or a proxy has logged in, and the console cannot end that.
  const login = storedLogin();
  const button = login ? [html('button', {onclick: logOut}, 'Log out')] : [];
  document.getElementById('account')?.replaceChildren(html('span', {title: 'Your role'}, role), ...button);
  if (login) document.querySelectorAll('a').forEach(link => link.matches('.route') && openWithToken(link));
}
