// The HTTP protocol of `@instar/client/fetch`. Its requests name a contract instead of a version. Requests and responses use tagged JSON.

import { CallError } from '@instar/formats'
import { parseTaggedJson, subscriptionsPerStreamMax, type WatchedQuery } from '@instar/simulator-runtime/web'
import * as z from 'zod'
import { findHeaderValue } from './headers.js'
import type { BufferedResponse } from './problem.js'
import type { RequestHead } from './request-head.js'
import type { RequestTarget } from './route-request.js'

const querySchema = z.object({
  method: z.string().max(200),
  args: z.array(z.unknown()),
  lastEventId: z.string().optional(),
  signed: z.string().optional()
})

/** Parses the body of a request for one stream with several subscriptions. @throws CallError InvalidInput */
export function parseWatchedQueries(body: string): WatchedQuery[] {
  try {
    const queries = z.array(z.unknown()).min(1).max(subscriptionsPerStreamMax).parse(parseTaggedJson(body))
    return queries.map(each => querySchema.parse(each))
  } catch {
    const message = `Send an array of 1 to ${subscriptionsPerStreamMax} queries, such as [{"method": "list", "args": []}].`
    throw new CallError('InvalidInput', { message })
  }
}

/**
 * Rejects a request of `@instar/client/fetch` if the service is a program, because a program cannot read that client's tagged JSON.
 * @throws CallError Disallowed
 */
export function assertServiceIsClass(isProgram: boolean): void {
  const message = 'This service is a program, and @instar/client/fetch calls only classes: use fetch itself.'
  if (isProgram) throw new CallError('Disallowed', { message })
}

/**
 * Checks that the path leads to the method that the client meant. A path parameter can select another route: the id `new` turns
 * `/notes/{id}` into `/notes/new`.
 * @throws CallError InvalidInput
 */
export function assertRouteMatchesCalledMethod({ headers, path }: RequestHead, { method }: RequestTarget): void {
  if (method === undefined || headers['instar-method'] === encodeURIComponent(method.name)) return
  const message = `The path ${path.slice(0, 200)} belongs to the method ${method.name}: pass another path parameter.`
  throw new CallError('InvalidInput', { message })
}

/**
 * Adds the response headers that `@instar/client/fetch` needs. One of them, `instar-sets-cookies`, tells the client that the response sets
 * cookies, because a page cannot read `Set-Cookie` itself.
 */
export function addFetchClientHeaders(response: BufferedResponse, contractId: string): BufferedResponse {
  const cookies = findHeaderValue(response.headers, 'set-cookie') === undefined ? [] : ['instar-sets-cookies', 'true']
  return { ...response, headers: [...response.headers, 'instar-contract', contractId, ...cookies] }
}
