// The types of the generated uplot.js.
export {default} from 'uplot';
