// The entry point of `@instar/client` for browsers. It lets a Node program and a web page import the same contract file.
export { CallError, InstarError, type CallErrorCode } from '@instar/formats'
export {
  command,
  defineContract,
  del,
  flow,
  get,
  json,
  patch,
  post,
  put,
  query,
  revision
} from '@instar/simulator-runtime'
export type { Contract, StubOf } from '@instar/simulator-runtime'
