import { request, type IncomingMessage, type RequestOptions } from 'node:http'
import { json } from 'node:stream/consumers'
import type { ControlApiAccess } from '../../../src/operator/control/control-access.js'

export interface ControlResponse {
  readonly status: number
  readonly body: unknown
}

/** Sends one request over the unix socket, and returns the JSON response. String and byte bodies are sent unchanged, and other bodies as JSON. */
export async function requestJson(
  { socketPath, authorization }: ControlApiAccess,
  method: string,
  path: string,
  body?: unknown
): Promise<ControlResponse> {
  const bytes = body instanceof Uint8Array
  const type = bytes ? 'application/octet-stream' : 'application/json'
  const payload = body === undefined || bytes || typeof body === 'string' ? body : JSON.stringify(body)
  const headers = { authorization, ...(payload === undefined ? {} : { 'content-type': type }) }
  const response = await sendRequest({ socketPath, method, path, headers }, payload)
  return { status: response.statusCode ?? 0, body: await json(response) }
}

export function sendRequest(options: RequestOptions, payload?: string | Uint8Array): Promise<IncomingMessage> {
  return new Promise((resolve, fail) => {
    request(options, resolve).on('error', fail).end(payload)
  })
}
