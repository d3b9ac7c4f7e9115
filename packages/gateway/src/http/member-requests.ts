import { createServer } from 'node:http'
import type { Socket } from 'node:net'
import { CallError } from '@instar/core'
import type { CallOutcome } from '@instar/rpc'
import { toProblem } from './problem.js'
import { reply } from './reply.js'
import type { Target } from './route-request.js'

/** With these statuses, a server says that it cannot understand a request. */
const invalidStatuses = new Set([400, 405, 411, 415, 422])

/**
 * Returns what a program's status means for the error rate of the calling member, or undefined if the call does not count. 404 is an error
 * only if the contract declares routes and the request matches none of them, because it can also mean that a record is missing.
 */
export function outcomeOfStatus(status: number, { contract, method }: Target): CallOutcome | undefined {
  // As for classes, a receiver that is absent or busy, or that disallows the call, says nothing about the caller.
  if (status === 429 || status > 500) return undefined
  if (invalidStatuses.has(status)) return 'InvalidInput'
  if (status === 404 && method === undefined && contract.methods.length > 0) return 'UnknownMethod'
  return status === 500 ? 'OutOfContract' : 'ok'
}

/** A program that has connected gets this long to send its request. */
const refusedMs = 10_000

/** Returns a function that answers the first request on a connection with an error, and then closes the connection. */
export function createRefuser(): (socket: Socket, error: CallError) => void {
  const errors = new WeakMap<Socket, CallError>()
  const server = createServer((request, response) => {
    response.shouldKeepAlive = false
    const error = errors.get(request.socket) ?? new CallError('Unreachable', { message: 'The member is absent.' })
    reply(response, { address: '' }, toProblem(error), true)
  }).setTimeout(refusedMs)
  return (socket, error) => {
    errors.set(socket, error)
    server.emit('connection', socket)
    socket.resume()
  }
}
