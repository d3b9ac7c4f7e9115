// Sends one sampled read request, and keeps only a summary of its response. Hundreds of complete responses would not fit into a small peer's memory.

import type { Socket } from 'node:net'
import { maybeParseJson } from '@instar/formats'
import { Parser } from 'htmlparser2'
import { reader } from 'protons-runtime'
import type { IsolatedHost } from '../driver.js'
import { toRoutePattern } from '../routes.js'
import { digestHtmlPage, digestResponseValue, digestXml, type ContentDigest } from './content-digest.js'
import { digestQueryResult, type ResultDigest } from './result-digest.js'

/** A release that runs on the rehearsal's copy of the data, and receives the replayed requests. */
export interface ReplayTarget {
  /** Connects to an endpoint in the rehearsal's network. Undefined if the release has no such endpoint. */
  readonly connect: (endpoint: string) => Promise<Socket> | undefined
  /** The host process that runs the release's translators. Set if a request may need such a conversion. */
  readonly host?: IsolatedHost | undefined
  /** Starts to measure how long the release's threads run, and how long they wait for a CPU. The returned function ends the measurement. */
  readonly startCpuMeter?: () => () => { readonly runMs: number; readonly waitMs: number }
}

/**
 * A recent read request that has succeeded, sampled for a replay. Its query string and headers are not exposed, because they contain live
 * credentials.
 */
export interface SampledRead {
  readonly route: string
  /** The revision that served the request. */
  readonly revision: number
  /** Whether the peer has verified the caller's certificate or token. If so, the response is no evidence of what an anonymous caller may see. */
  readonly isAuthenticated?: boolean
  /** Whether another read has the same credentials. */
  hasSameCaller(other: SampledRead): boolean
  /** Returns the same request without its credentials, as an anonymous caller would send it. Returns undefined if it has none. */
  withoutCredentials(): SampledRead | undefined
  /** Returns the lower-case names of the request's credential headers, except `cookie`. */
  listKeyHeaders(): readonly string[]
  /** Returns the same request without its cookies. If it has no cookies, returns the request itself. */
  withoutCookies(): SampledRead
  /** Returns the request that a browser would send to load a link found in this request's response. Returns undefined for a link to another site. */
  follow(link: string, base: string | undefined): SampledRead | undefined
  /** Sends the request to a release. Rejects if the release does not respond before `signal` aborts. */
  send(target: ReplayTarget, signal: AbortSignal): Promise<ReplayResponse>
  /** Runs a class's query once more. Resolves with true unless the release shows that the query reads no random number, member or other peer. */
  mayVary?(target: ReplayTarget, signal: AbortSignal): Promise<boolean>
}

/** The response to a replayed request. For gRPC, `status` is the closest equivalent HTTP status, and `body` is the gRPC message. */
export interface ReplayResponse {
  readonly status: number
  readonly contentType: string
  /** The response body. A very large body is truncated. */
  readonly body: Buffer
  readonly isTranslated?: boolean
  /** Set if a class's query has returned a value, or has thrown `Failed`. */
  readonly isQueryResult?: boolean
}

/** The properties of a response that a replay compares between two releases. */
export interface ResponseSummary {
  /** The HTTP status, or 0 if there was no response. */
  readonly status: number
  readonly elapsedMs: number
  readonly bytes: number
  /** The types at each path of a JSON or gRPC response, such as `.orders[].total`. The root value has the empty path. */
  readonly fields: ReadonlyMap<string, ReadonlySet<string>>
  /** Checksums of the response's text. Absent if there was no response, and for a script or stylesheet. */
  readonly content?: ContentDigest | undefined
  /** Checksums of the result of a class's query. It is empty if the query has thrown `Failed`. */
  readonly result?: ResultDigest | undefined
  /** The route of a script or stylesheet that the page links to, but that the release does not serve. */
  readonly missingAsset?: string | undefined
  /** Whether the response is an HTML page that ends in the middle of its content. */
  readonly breaksOff?: boolean
  readonly isTranslated?: boolean | undefined
}

/** Sends a sampled request. Resolves with undefined if the release does not respond in time. */
export type SendSampledRead = (read: Pick<SampledRead, 'send'>) => Promise<ReplayResponse | undefined>

const fieldsMax = 300
const depthMax = 8
const assetsMax = 50
/** Only this many bytes of a text body are checksummed, because more would block the peer's event loop and delay its callers. */
const digestedBytesMax = 128 * 1024

/** Whether a response has a 2xx status. */
export function hasSuccessStatus({ status }: { readonly status: number }): boolean {
  return status >= 200 && status < 300
}

/**
 * Sends a sampled request and summarises the response. For an HTML page, it also checks that the scripts and stylesheets load. `served`
 * caches the links that need no recheck, and this function adds to it.
 */
export async function sendAndSummarise(
  read: SampledRead,
  send: SendSampledRead,
  served: Set<string>
): Promise<ResponseSummary> {
  const begunMs = performance.now()
  const response = await send(read)
  const summary = summariseResponse(response, performance.now() - begunMs)
  if (response === undefined) return summary
  const html = hasSuccessStatus(response) && isPage(response) ? response.body.toString() : ''
  return {
    ...summary,
    missingAsset: await findMissingAsset(read, html, send, served),
    breaksOff: isTruncatedHtml(html)
  }
}

/** Summarises a response without checking a page's assets or its end. A missing response gets the status 0. */
export function summariseResponse(response: ReplayResponse | undefined, elapsedMs: number): ResponseSummary {
  const fields = new Map<string, Set<string>>()
  if (response === undefined) return { status: 0, elapsedMs, bytes: 0, fields }
  const { status, body, isTranslated } = response
  const value = parseResponseBody(response)
  // A WebDAV Multi-Status response (207) has one status per result. Summarise the response as a list: non-empty if some result has a 2xx
  // status, and empty otherwise.
  const isWebDav = value === undefined && status === 207
  addFields(fields, isWebDav ? [...(/HTTP\/1\.\d 2/.exec(body.toString()) ?? [])] : value, '', 0)
  const content = digestResponse(response, value)
  return {
    status,
    elapsedMs,
    bytes: body.byteLength,
    fields,
    content,
    result: response.isQueryResult === true ? digestQueryResult(value) : undefined,
    isTranslated
  }
}

/**
 * Parses the body of a JSON or gRPC response, and returns undefined for any other body. It tries JSON whatever the content type, because
 * many servers do not declare it.
 */
export function parseResponseBody({ contentType, body }: ReplayResponse): unknown {
  return contentType.startsWith('application/grpc') ? fromProtobuf(body, 0) : maybeParseJson(body.toString())
}

function digestResponse(response: ReplayResponse, value: unknown): ContentDigest | undefined {
  if (value !== undefined) return digestResponseValue(value)
  if (/javascript|text\/css/i.test(response.contentType)) return undefined
  const digest = isPage(response)
    ? digestHtmlPage
    : /[/+]xml/i.test(response.contentType)
      ? digestXml
      : digestResponseValue
  const content = digest(response.body.toString('utf8', 0, digestedBytesMax))
  return response.body.byteLength > digestedBytesMax ? { ...content, isCut: true } : content
}

function addFields(fields: Map<string, Set<string>>, value: unknown, path: string, depth: number): void {
  if (value === undefined) return
  const isList = Array.isArray(value)
  const type = value === null ? 'null' : isList ? 'list' : typeof value
  const entries = typeof value === 'object' && value !== null ? Object.entries(value) : []
  const isCut =
    entries.length > 0 && (depth >= depthMax || Math.max(fields.size, isList ? 0 : entries.length) >= fieldsMax)
  fields.set(path, (fields.get(path) ?? new Set<string>()).add(isCut ? 'unread' : type))
  if (isCut) return
  // Reduce each key to a pattern, because the keys of a map are data and may be secret.
  for (const [key, each] of entries)
    addFields(fields, each, isList ? `${path}[]` : `${path}.${toRoutePattern(key.replace(/[./]/g, '_'))}`, depth + 1)
}

/**
 * Decodes a protobuf message without its schema. Field 2 becomes `f2`, with a list of its values. Returns undefined if the bytes are not a
 * valid message.
 */
function fromProtobuf(bytes: Uint8Array, depth: number): Record<string, unknown[]> | undefined {
  const message: Record<string, unknown[]> = {}
  const input = reader(bytes)
  try {
    while (input.pos < input.len) {
      const tag = input.uint32()
      const begin = input.pos
      const inner = (tag & 7) === 2 ? input.bytes() : undefined
      if (inner === undefined) input.skipType(tag & 7)
      const encoded = Buffer.from(inner ?? bytes.subarray(begin, input.pos))
      // Skip a field that has its default value, because only some libraries write such fields.
      if (encoded.every(byte => byte === 0)) continue
      const isMessage = inner !== undefined && depth < depthMax && inner.some(byte => byte < 0x20)
      const value = (isMessage ? fromProtobuf(inner, depth + 1) : undefined) ?? encoded.toString('latin1')
      ;(message[`f${tag >>> 3}`] ??= []).push(value)
    }
    return message
  } catch {
    // The bytes are not a message. They may be a string, which has the same wire type.
    return undefined
  }
}

function isPage({ contentType }: ReplayResponse): boolean {
  return /^(text\/html|application\/xhtml)/i.test(contentType)
}

/**
 * Whether a page has both an unclosed `<html>` and an unclosed `<div>`. This happens if a streamed template fails after the server has sent
 * status 200. Gitea then appends a complete error page. One unclosed tag is not enough, because minifiers drop `</html>`, and authors
 * forget a `</div>`.
 */
function isTruncatedHtml(html: string): boolean {
  return ['html', 'div'].every(tag => html.split(`<${tag}`).length > html.split(`</${tag}`).length)
}

async function findMissingAsset(page: SampledRead, html: string, send: SendSampledRead, served: Set<string>) {
  const { links, base } = extractAssetLinks(html)
  for (const link of links.slice(0, assetsMax)) {
    const key = link.startsWith('/') ? link : `${page.route} ${link}`
    const asset = served.has(key) ? undefined : page.follow(link, base)
    if (asset !== undefined && isAssetMissing(await send(asset))) return asset.route
    served.add(key)
  }
  return undefined
}

function isAssetMissing(asset: ReplayResponse | undefined): boolean {
  // An HTML page in place of the asset means that the asset is missing. A single-page application returns its page for every unknown path.
  if (asset !== undefined && hasSuccessStatus(asset))
    return isPage(asset) && /^\s*</.test(asset.body.toString('utf8', 0, 100))
  return asset === undefined || (asset.status >= 400 && asset.status !== 401 && asset.status !== 429)
}

/**
 * An HTML parser that keeps no stack of open elements. Extracting links does not need that stack, and maintaining it can be slow enough to
 * stall the peer.
 */
class FlatParser extends Parser {
  protected override isVoidElement(): boolean {
    return true
  }
}

function extractAssetLinks(html: string): { readonly links: string[]; readonly base: string | undefined } {
  const links: string[] = []
  let base: string | undefined
  const onopentag = (name: string, { src, href, rel = '' }: Partial<Record<string, string>>): void => {
    if (name === 'base') base ??= href
    const link = name === 'script' ? src : name === 'link' && /\bstylesheet\b/i.test(rel) ? href : undefined
    if (link !== undefined && link !== '') links.push(link)
  }
  new FlatParser({ onopentag }).end(html)
  return { links, base }
}
