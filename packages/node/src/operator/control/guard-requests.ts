import type { IncomingMessage } from 'node:http'
import { timingSafeEqual } from 'node:crypto'
import { instarVersion } from '@instar/formats'
import { detectCrossSiteRequest, limitConnections } from '@instar/gateway'
import type { FastifyInstance } from 'fastify'
import { instarReleaseHeader, validateCliRelease } from './control-access.js'
import { createControlErrorResponse } from './error-response.js'

const unauthorizedConnectionsMax = 64

/**
 * Allows only the operator to use the control API. Three kinds of requests are refused before their body is read:
 *
 * - Requests without the secret. Any process of the same user can open the socket, including a host process that runs an author's code.
 * - Requests from web pages of other sites. These are refused even with the secret, because a proxy may have added the secret.
 * - Requests from an `instar` command whose release is incompatible with this peer's.
 */
export function guardControlRequests(app: FastifyInstance, authorization: string): void {
  const unauthorized = limitConnections(app.server, unauthorizedConnectionsMax)
  const expected = Buffer.from(authorization)
  const isOperator = (given = ''): boolean => {
    const bytes = Buffer.from(given)
    return bytes.byteLength === expected.byteLength && timingSafeEqual(bytes, expected)
  }

  app.addHook('onRequest', async ({ raw }, reply) => {
    const foreign = detectCrossSiteRequest(raw.headers)
    if (foreign === undefined && isOperator(raw.headers.authorization)) {
      unauthorized.delete(raw.socket)
      reply.raw.setHeader(instarReleaseHeader, instarVersion)
      const mismatch = validateCliRelease(raw.url ?? '', extractCliReleaseNumber(raw), instarVersion)
      if (mismatch !== undefined) throw mismatch
      return undefined
    }
    const { status, body } =
      foreign === undefined
        ? createControlErrorResponse(
            401,
            'AccessDenied',
            'The control API is for the operator of this peer: send the header from the file control.auth in its data directory.'
          )
        : createControlErrorResponse(403, 'AccessDenied', `The control API refuses this request: ${foreign}.`)
    return reply.status(status).header('connection', 'close').send(body)
  })
}

/** Returns the release of the `instar` command that has sent a request. For other clients, such as curl, it returns this peer's own release. */
export function extractCliReleaseNumber({ headers }: IncomingMessage): string {
  return String(headers[instarReleaseHeader] ?? instarVersion)
}
