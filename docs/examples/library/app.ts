// A lending library. docs/developing/web-application.md has its schema, and says how to run it.
import {changes, logIn, query, upload} from './client.js';

const shelf = 'novels';
const books = new Map<string, Record<string, unknown> | null>(); // by title; null: deleted
let pageState: string | null = null;

const element = (selector: string) => document.querySelector<HTMLElement>(selector)!;
const input = (selector: string) => document.querySelector<HTMLInputElement>(selector)!;
const say = (message: unknown) => element('output').replaceChildren(String(message));

async function nextPage() {
  const cql = 'SELECT * FROM library.books WHERE shelf = :shelf';
  const page = await query({cql, params: {shelf}, page_size: 5, page_state: pageState});
  for (const book of page.rows) {
    if (!books.has(String(book.title))) books.set(String(book.title), book); // the stream may be ahead of the page
  }
  pageState = page.page_state;
  render();
}

// The condition accepts the borrower's own name, so a retry of this LWT gives the same result.
async function borrow(title: string) {
  const {rows: [result]} = await query({
    cql: 'UPDATE library.books SET borrower = :me WHERE shelf = :shelf AND title = :title IF borrower IN (null, :me)',
    params: {shelf, title, me: input('#role').value},
  });
  return result?.['[applied]'] ? `${title} is yours.` : `${result?.borrower} already has ${title}.`;
}

// Without the idempotency key, a retry could append the note twice.
async function addNote(title: string) {
  const note = prompt(`Your note on ${title}`);
  if (!note) return '';
  const cql = 'UPDATE library.books SET notes = notes + :notes WHERE shelf = :shelf AND title = :title';
  await query({cql, params: {shelf, title, notes: [note]}}, crypto.randomUUID());
  return `Saved "${note}".`;
}

// The first page is read after the stream has a position, so no change falls between them.
async function follow() {
  let begun = false;
  for await (const line of changes('library.books')) {
    if ('progress' in line && !begun) {
      begun = true;
      await nextPage();
    } else if ('op' in line && line.key?.shelf === shelf) {
      books.set(String(line.key.title), line.after);
      render();
    } else if ('error' in line) {
      say(line.error.detail);
    }
  }
}

function render() {
  const body = document.createElement('tbody');
  for (const title of [...books.keys()].sort()) {
    const book = books.get(title);
    if (!book) continue;
    const row = body.insertRow();
    for (const value of [title, book.author, book.borrower, book.notes]) row.insertCell().append([value].flat().join('; '));
    row.insertCell().append(...Object.entries({Borrow: borrow, Note: addNote}).map(([textContent, action]) =>
      Object.assign(document.createElement('button'), {textContent, onclick: () => action(title).then(say, say)})));
  }
  element('tbody').replaceWith(body);
  element('#more').hidden = pageState === null;
}

element('#more').onclick = () => nextPage().catch(say);

input('#file').onchange = () => {
  for (const file of input('#file').files ?? []) {
    upload('library', 'books', file).then((r) => say(`Loaded ${r.rows} books, rejected ${r.rejected.length}.`), say);
  }
};

element('form').onsubmit = (event) => {
  event.preventDefault();
  logIn(input('#nodes').value.trim().split(/\s+/), input('#role').value, input('#password').value).then(() => {
    element('form').hidden = true;
    element('main').hidden = false;
    say('');
    follow().catch((error) => say(`Live changes have stopped; reload the page. ${error}`));
  }, say);
};
