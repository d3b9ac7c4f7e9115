export { createClient } from './create-client.js'
export type { FetchClientOptions } from './options.js'
export { CallError, type CallErrorCode } from '@instar/formats'
export type { ClientOf, WatchEvent, WatchOptions } from '@instar/simulator-runtime'
