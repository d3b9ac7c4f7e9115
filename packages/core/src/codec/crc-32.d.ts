// The package has types only for its main module. This module has the same functions.
declare module 'crc-32/crc32c.js' {
  export { default } from 'crc-32'
}
