// The package `crc-32` has type declarations only for its main module. This submodule exports the same functions, so reuse those types.
declare module 'crc-32/crc32c.js' {
  export { default } from 'crc-32'
}
