import { createServer } from 'node:http'
import type { Socket } from 'node:net'
import { CallError } from '@instar/formats'
import type { CallOutcome } from '@instar/rpc'
import { toProblemResponse } from './problem.js'
import { sendResponse } from './reply.js'
import type { RequestTarget } from './route-request.js'

/** The statuses with which a server rejects a malformed request. */
const invalidRequestStatuses = new Set([400, 405, 411, 415, 422])

/**
 * Classifies a program's HTTP status for the error rate of the calling member. Returns undefined if the call does not count. Status 404 can
 * mean an unknown route or just a missing record. So it counts as an error only if the contract declares routes and the request matches
 * none of them.
 */
export function classifyHttpStatus(status: number, { contract, method }: RequestTarget): CallOutcome | undefined {
  // An unavailable or busy receiver is no evidence of a fault in the caller, and neither is a disallowed call. So these statuses are not
  // counted, just as in calls between classes.
  if (status === 429 || status > 500) return undefined
  if (invalidRequestStatuses.has(status)) return 'InvalidInput'
  if (status === 404 && method === undefined && contract.methods.length > 0) return 'UnknownMethod'
  return status === 500 ? 'OutOfContract' : 'ok'
}

/** How long a rejected connection waits for the program's request before it is closed. */
const rejectedConnectionTimeoutMs = 10_000

/** Returns a function that responds to the first request on a connection with an error, and then closes the connection. */
export function createHttpConnectionRejecter(): (socket: Socket, error: CallError) => void {
  const errors = new WeakMap<Socket, CallError>()
  const server = createServer((request, response) => {
    response.shouldKeepAlive = false
    const error = errors.get(request.socket) ?? new CallError('Unreachable', { message: 'The member is absent.' })
    sendResponse(response, { address: '' }, toProblemResponse(error), true)
  }).setTimeout(rejectedConnectionTimeoutMs)
  return (socket, error) => {
    errors.set(socket, error)
    server.emit('connection', socket)
    socket.resume()
  }
}
