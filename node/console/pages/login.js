// The login page, and the role's name and the logout in the header. The password is traded for a token, and is not kept.
import {accepted, loginKey, send, storedLogin, storeLogin} from './http.js';
import {html, note, problem} from './kit.js';

const tokenLifetime = '12h';

/**
 * Stores a login or a logout, and reloads the page, which ends its requests and drops all that it has loaded.
 * @param {{role: string, token?: string}} login
 */
function restartWith(login) {
  if (!login.token || login.role !== (storedLogin() ?? login).role) sessionStorage.clear(); // the editor's draft and history
  storeLogin(login);
  location.reload();
}

// followOtherTab does what restartWith did in another tab.
/** @param {StorageEvent} event */
function followOtherTab({key, oldValue}) {
  if (key !== loginKey) return;
  const login = storedLogin();
  if (!login?.token || oldValue && login.role !== JSON.parse(oldValue).role) sessionStorage.clear();
  location.reload();
}

/** @type {(role: string, password: string) => Promise<void>} */
async function logIn(role, password) {
  const basic = btoa(String.fromCharCode(...new TextEncoder().encode(`${role}:${password}`)));
  const response = await send(`v1/token?for=${tokenLifetime}`, {method: 'POST', headers: {Authorization: `Basic ${basic}`}});
  const {token} = await (await accepted(response)).json();
  restartWith({role, token});
}

function showLoginPage() {
  if (document.body.classList.contains('logged-out')) return;
  const last = storedLogin();
  const role = html('input', {name: 'username', autocomplete: 'username', autocapitalize: 'off', required: ''});
  const password = html('input', {name: 'password', type: 'password', autocomplete: 'current-password', required: ''});
  const button = html('button', {class: 'first'}, 'Log in');
  const message = html('div', {}, last?.token ? note('Your login has ended. Log in again to continue.') : []);
  const form = html('form', {class: 'login'}, html('h1', {}, 'Log in'), note(`to the cluster at ${location.host}`),
    html('label', {}, 'Role', role), html('label', {}, 'Password', password), message, button);
  form.onsubmit = async event => {
    event.preventDefault();
    button.disabled = true;
    try {
      await logIn(role.value, password.value);
    } catch (error) {
      message.replaceChildren(problem(error));
      button.disabled = false;
      password.select();
    }
  };
  document.body.className = 'logged-out';
  document.title = 'Log in · nodedb';
  for (const id of ['banners', 'where', 'account']) document.getElementById(id)?.remove();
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

/** Shows the login page or the role's name, if the node requires a login. */
export async function checkLogin() {
  addEventListener('unauthenticated', showLoginPage);
  addEventListener('storage', followOtherTab);
  addEventListener('pageshow', ({persisted}) => persisted && location.reload()); // Back, perhaps after a logout
  const response = await send('', {method: 'HEAD', cache: 'no-store'}).catch(() => undefined); // the banner reports it
  const role = decodeURIComponent(response?.headers.get('Nodedb-Role') ?? '');
  if (!role) return;
  const login = storedLogin();
  if (login && !login.token) return showLoginPage(); // a password that the browser has saved must not undo a logout
  // Without a token, a certificate or a proxy has logged in, and the console cannot end that.
  const logOut = login ? html('button', {onclick: () => restartWith({role: ''})}, 'Log out') : [];
  document.getElementById('account')?.replaceChildren(html('span', {title: 'Your role'}, role), ...[logOut].flat());
  if (login) document.querySelectorAll('a').forEach(link => link.matches('.route') && openWithToken(link));
}
