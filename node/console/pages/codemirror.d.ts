// The types of the generated codemirror.js.
export * from '../bundle/codemirror.js';
