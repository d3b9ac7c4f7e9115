// The entry of `@instar/client` in a browser, so that one contract file serves a Node program and a page.
export { CallError, InstarError, type CallErrorCode } from '@instar/core'
export { command, defineContract, del, flow, get, json, patch, post, put, query } from '@instar/simulator-runtime'
export type { Contract, StubOf } from '@instar/simulator-runtime'
