// The code that the fetch-based client shares with the peer. It must be small, and must run in a browser.
export { parseTaggedJson, toTaggedJson } from '../codec/tagged-json.js'
export { routeArgumentToHttpRequest } from '../contract/route-url.js'
export { filterByFingerprint, findMethodWithOpaqueSchema, fingerprintContract } from './fingerprint.js'
export { signedQueryMediaType, subscriptionsPerStreamMax, type WatchedQuery } from './watched-query.js'
