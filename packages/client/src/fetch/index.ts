export { createClient } from './create-client.js'
export type { FetchClientOptions } from './options.js'
export { CallError, type CallErrorCode } from '@instar/core'
export type { ClientOf, WatchEvent, WatchOptions } from '@instar/simulator-runtime'
