// The chart library. After a change, run ./build.
export {default} from 'uplot';
