// Reduces a logged-in caller's read to a request that a stranger could guess. The peer stores such requests, so they must contain no secret.
//
// The peer cannot distinguish a long id from a token, or a word from a password. So it stores only the parts on this allowlist:
//
// - A path keeps names of up to three words, and short numbers. A path with another part, such as a UUID, is not kept.
// - A query string keeps only short numbers, and none whose name suggests a secret.
// - Arguments keep their structure, their booleans, and numbers that are shorter than a PIN.
// - Only the headers that select a site or a format stay. No body or gRPC message does.

import { toRoutePattern } from '@instar/driver'
import { isSameJson, toCallerName } from '@instar/formats'
import { decodeValue } from '@instar/simulator-runtime/codec'
import * as z from 'zod'
import { credentialHeaderPattern, findHeaderValue } from '../http/headers.js'

const keptHeaders = ['host', 'x-forwarded-host', 'x-forwarded-proto', 'accept', 'depth'] as const
const textCharactersMax = 200
const argumentBytesMax = 256
const parametersMax = 8
const shortNumber = /^\d{1,5}$/
/** Matches up to three words, as in `users`, `v2`, `sign-in` and `listOpenOrders`. A random token mixes its cases and digits more often. */
const plainName =
  /^[_$@~]?(?:[A-Z]{2,8}|[A-Za-z][a-z]{0,19})(?:[-_][A-Za-z][a-z]{0,19}|(?<=[a-z]{2})[A-Z][a-z]{1,19}){0,2}\d?$|^[/.]?$/
const argumentNumberMax = 999
const secretName = new RegExp(`${credentialHeaderPattern.source}|pass|pwd|pin|otp|code|secret|sig`, 'i')

const text = z.string().max(2 * textCharactersMax)
const argumentsSchema = z.array(z.json())
type Argument = z.infer<typeof argumentsSchema>[number]
const shared = {
  route: text,
  /** Whether the request came through a local listener without a token. Otherwise the stranger uses the public listener. */
  isLocal: z.boolean(),
  /** Whether the request lacks only the credential headers of the read that has succeeded. */
  isExact: z.boolean()
}

/** The schema of a {@link StrangerRequest}, as the peer stores it. */
export const strangerRequestSchema = z.union([
  z.object({
    ...shared,
    verb: z.enum(['GET', 'PROPFIND', 'gRPC']),
    url: text,
    headers: z.partialRecord(z.enum(keptHeaders), text),
    endpoint: text.optional()
  }),
  z.object({ ...shared, args: argumentsSchema })
])

/** A read without credentials or other secrets: a request to a program, or a query of a class, whose route is its method. */
export type StrangerRequest = z.infer<typeof strangerRequestSchema>

interface ProgramRead {
  readonly route: string
  readonly caller: string
  readonly verb: string
  readonly url: string
  readonly headers: readonly string[]
  readonly endpoint: string | undefined
  readonly body?: Uint8Array | undefined
  readonly message?: Uint8Array | undefined
}

/** Whether a URL has a parameter whose name suggests a credential. */
export function hasCredentialParameter(url: string): boolean {
  const at = url.indexOf('?')
  return at >= 0 && new URLSearchParams(url.slice(at)).keys().some(name => secretName.test(name))
}

/** Reduces a read of a program. Returns undefined if a stranger could not guess its path, or if it is meaningless without its body. */
export function toStrangerRequest(read: ProgramRead): StrangerRequest | undefined {
  const { route, caller, endpoint, body, message } = read
  const verb = message === undefined ? read.verb : 'gRPC'
  if (verb !== 'GET' && verb !== 'PROPFIND' && verb !== 'gRPC') return undefined
  // The path of a gRPC call is only the name of its method.
  const url = verb === 'gRPC' ? read.url.replace(/\?.*/s, '') : toGuessableUrl(read.url)
  if (url === undefined || url.length > textCharactersMax) return undefined
  const headers = keptHeaders.flatMap(name => {
    const value = findHeaderValue(read.headers, name)
    return value === undefined || value.length > textCharactersMax ? [] : [[name, value] as const]
  })
  const isExact = url === read.url && ((message ?? body)?.byteLength ?? 0) === 0
  const kept = {
    route,
    isLocal: isLocalCaller(caller),
    isExact,
    verb,
    url,
    headers: Object.fromEntries(headers)
  } as const
  return endpoint === undefined ? kept : { ...kept, endpoint }
}

/** Reduces a query of a class. Returns undefined if its arguments are large, or are not JSON. */
export function toStrangerQuery(method: string, caller: string, encoded: Uint8Array): StrangerRequest | undefined {
  const args = encoded.byteLength > argumentBytesMax ? undefined : argumentsSchema.safeParse(decodeValue(encoded)).data
  if (args === undefined) return undefined
  const kept = args.map(each => toGuessableValue(each))
  return { route: method, isLocal: isLocalCaller(caller), isExact: isSameJson(kept, args), args: kept }
}

/** Returns the name under which the service sees the stranger. */
export function toStrangerCaller({ isLocal }: StrangerRequest): string {
  return isLocal ? localCaller : toCallerName({ kind: 'http', listener: 'public' })
}

const localCaller = toCallerName({ kind: 'http', listener: 'local' })

function isLocalCaller(caller: string): boolean {
  return caller === localCaller
}

function toGuessableUrl(url: string): string | undefined {
  const [, path = '', query = ''] = /^([^?]*)\??(.*)$/s.exec(url) ?? []
  const parts = path.split(/([/.])/).map(part => (/^\d+$/.test(part) && !shortNumber.test(part) ? '1' : part))
  if (!parts.every(part => shortNumber.test(part) || isPlainName(part))) return undefined
  const parameters = [...new URLSearchParams(query)]
    .filter(([name, value]) => isPlainName(name) && !secretName.test(name) && shortNumber.test(value))
    .slice(0, parametersMax)
  return parts.join('') + (parameters.length === 0 ? '' : `?${new URLSearchParams(parameters).toString()}`)
}

function toGuessableValue(value: Argument, name = ''): Argument {
  if (typeof value === 'string') return value === '' ? value : 'x'
  if (typeof value === 'number')
    return Number.isInteger(value) && Math.abs(value) <= argumentNumberMax && !secretName.test(name) ? value : 1
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(each => toGuessableValue(each, name))
  // The keys of a map are data, and may be secret.
  const fields = Object.entries(value).filter(([key]) => isPlainName(key))
  return Object.fromEntries(fields.map(([key, each]) => [key, toGuessableValue(each, key)]))
}

function isPlainName(name: string): boolean {
  return plainName.test(name) && toRoutePattern(name) === name
}
