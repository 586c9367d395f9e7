// The text editor. CodeMirror is in a shadow root, where it uses constructed style sheets; in the document it would add
// a style element, which the Content-Security-Policy forbids.
import * as cm from './codemirror.js';
import {html} from './kit.js';
import {pieceAt, split} from './query-text.js';
import {functions, keywords, types} from './query-words.js';

const dialect = cm.SQLDialect.define({
  keywords: keywords.join(' '),
  types: types.join(' '),
  builtin: functions.join(' '),
  slashComments: true,
  doubleDollarQuotedStrings: true,
});

const highlighting = cm.HighlightStyle.define([
  {tag: [cm.tags.keyword, cm.tags.null, cm.tags.bool], color: 'var(--accent)', fontWeight: '600'},
  {tag: [cm.tags.standard(cm.tags.name), cm.tags.typeName], color: 'var(--function)'},
  {tag: cm.tags.string, color: 'var(--good)'},
  {tag: cm.tags.number, color: 'var(--warn)'},
  {tag: cm.tags.comment, color: 'var(--quiet)', fontStyle: 'italic'},
]);

const theme = cm.EditorView.theme({
  '&': {height: '100%'},
  '&.cm-focused': {outline: 'none'},
  '.cm-scroller': {font: '14px/1.55 var(--mono)'},
  '.cm-content': {padding: '8px 0', caretColor: 'var(--text)'},
  '.cm-line': {padding: '0 10px'},
  '.cm-gutters': {color: 'var(--quiet)', background: 'var(--page)', border: 'none'},
  '.cm-specialChar': {color: 'var(--bad)'},
  '.cm-placeholder': {color: 'var(--quiet)'},
  '.current-statement': {boxShadow: 'inset 3px 0 var(--accent)'},
  '.cm-tooltip': {background: 'var(--card)', border: '1px solid var(--line)', boxShadow: '0 4px 12px #0003'},
  '.cm-tooltip.cm-tooltip-autocomplete > ul': {font: '13px var(--mono)', maxHeight: 'none'},
  '.cm-tooltip.cm-tooltip-autocomplete > ul > li': {padding: '3px 8px'},
  '.cm-tooltip-autocomplete ul li[aria-selected]': {color: 'var(--card)', background: 'var(--accent)'},
  '.cm-completionMatchedText': {textDecoration: 'none', fontWeight: 'bold'},
  '.cm-completionDetail': {float: 'right', marginLeft: '2em'},
});

/**
 * Returns the statements of the selection, or else the statement at the cursor.
 * @param {cm.EditorState} state
 * @returns {Piece[]}
 */
function chosen(state) {
  const {from, to, empty} = state.selection.main;
  const script = state.doc.toString();
  const pieces = split(script);
  if (empty) return [pieceAt(script, pieces, from) ?? []].flat();
  const transactions = pieces.filter(({block}) => block && block.kind !== 'batch');
  return split(state.sliceDoc(from, to)).map(piece => {
    const start = from + piece.from;
    const inTransaction = transactions.some(whole => whole.from < start && start < whole.to);
    return {...piece, from: start, to: from + piece.to, inTransaction};
  });
}

// A bar beside the statement at the cursor shows what Run will run.
const currentLine = cm.Decoration.line({class: 'current-statement'});
const currentStatement = cm.EditorView.decorations.compute(['doc', 'selection'], state => {
  const [piece] = state.selection.main.empty ? chosen(state) : [];
  if (!piece) return cm.Decoration.none;
  const [first, last] = [piece.from, piece.to].map(position => state.doc.lineAt(position).number);
  return cm.Decoration.set(
    Array.from({length: last - first + 1}, (_, i) => currentLine.range(state.doc.line(first + i).from)),
  );
});

/**
 * Replaces the selection with typed text. Chromium's own replacement copies the highlighting into a style attribute,
 * and the Content-Security-Policy reports that as an error.
 * @param {InputEvent} event
 * @param {cm.EditorView} view
 */
function typeOverSelection({inputType, data}, view) {
  return !view.state.selection.main.empty && inputType === 'insertText' && data !== null && type(view, data);
}

/**
 * @param {cm.EditorView} view
 * @param {string} text
 */
function type(view, text) {
  view.dispatch(view.state.replaceSelection(text), {userEvent: 'input.type', scrollIntoView: true});
  return true;
}

// Enter accepts no completion and adds no indentation, which would become part of a string.
/** @param {cm.EditorView} view */
const newLine = view => type(view, '\n');

/**
 * @param {object} options
 * @param {string} options.text
 * @param {import('@codemirror/autocomplete').CompletionSource} options.complete
 * @param {Record<string, () => unknown>} options.keys
 * @param {(text: string) => void} options.onChange
 */
export function createEditor({text, complete, keys, onChange}) {
  const element = html('div', {class: 'editor'});
  const root = element.attachShadow({mode: 'open'});
  const shortcuts = Object.entries(keys).map(([key, action]) => ({
    key,
    run() {
      action();
      return true;
    },
  }));
  const view = new cm.EditorView({
    root,
    parent: root,
    doc: text,
    extensions: [
      cm.Prec.highest(cm.keymap.of([...shortcuts, {key: 'Enter', run: newLine, shift: newLine}])),
      cm.keymap.of([{key: 'Tab', run: cm.acceptCompletion}, ...cm.defaultKeymap, ...cm.historyKeymap]),
      cm.autocompletion({override: [complete], icons: false, maxRenderedOptions: 10}),
      cm.lineNumbers(),
      cm.highlightSpecialChars({addSpecialChars: /\p{Bidi_Control}/u}),
      cm.history(),
      cm.bracketMatching(),
      cm.EditorView.lineWrapping,
      cm.placeholder('Type a statement, or drop a file to load it'),
      dialect,
      cm.syntaxHighlighting(highlighting),
      theme,
      currentStatement,
      cm.EditorView.contentAttributes.of({'aria-label': 'Statement', tabindex: '0'}),
      cm.EditorView.domEventHandlers({
        beforeinput: typeOverSelection,
        drop: event => Boolean(event.dataTransfer?.files.length), // the page loads files
      }),
      cm.EditorView.updateListener.of(update => update.docChanged && onChange(update.state.doc.toString())),
    ],
  });

  /** @param {import('@codemirror/state').TransactionSpec} change */
  function apply(change) {
    view.dispatch({...change, scrollIntoView: true});
    view.focus();
  }

  return {
    element,
    text: () => view.state.doc.toString(),
    chosen: () => chosen(view.state),
    all: () => split(view.state.doc.toString()),
    /** @param {string} insert */
    insert: insert => apply(view.state.replaceSelection(insert)),
    /** @param {string} insert */
    replace: insert => apply({changes: {from: 0, to: view.state.doc.length, insert}, selection: {anchor: 0}}),
    /** @param {number} position */
    moveTo: position => apply({selection: {anchor: Math.min(position, view.state.doc.length)}}),
    /**
     * Puts the cursor on a statement, which is added at the end unless the script has it already.
     * @param {string} statement
     */
    add(statement) {
      const script = view.state.doc.toString(),
        pieces = split(script);
      const present = pieces.find(piece => piece.text === statement);
      if (present) return apply({selection: {anchor: present.from}});
      const end = pieces.at(-1)?.to;
      const unfinished = end !== undefined && split(`${script}\nx`).length === pieces.length;
      const gap = script.trim() ? '\n\n' : '';
      const changes = view.state.changes([
        ...(unfinished ? [{from: end, insert: ';'}] : []),
        {from: script.trimEnd().length, to: script.length, insert: `${gap}${statement};`},
      ]);
      apply({changes, selection: {anchor: changes.newLength}});
    },
  };
}
