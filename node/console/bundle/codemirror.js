// The parts of CodeMirror that the console uses. After a change, run ./build.
export {acceptCompletion, autocompletion} from '@codemirror/autocomplete';
export {defaultKeymap, history, historyKeymap} from '@codemirror/commands';
export {SQLDialect} from '@codemirror/lang-sql';
export {HighlightStyle, bracketMatching, syntaxHighlighting} from '@codemirror/language';
export {Compartment, EditorState, Prec} from '@codemirror/state';
export {Decoration, EditorView, highlightSpecialChars, keymap, lineNumbers, placeholder, tooltips} from '@codemirror/view';
export {tags} from '@lezer/highlight';
