// Sends one sampled read, and keeps only a summary of its answer. Hundreds of whole answers would not fit into a small peer's memory.

import type { Socket } from 'node:net'
import { maybeParseJson } from '@instar/core'
import { Parser } from 'htmlparser2'
import { reader } from 'protons-runtime'
import type { Visited } from '../driver.js'
import { toPattern } from '../routes.js'
import { digestPage, digestValue, digestXml, type Content } from './content.js'

/** A release that runs on the copy. */
export interface ReplayTarget {
  /** Connects to an endpoint in the rehearsal's network. Undefined if the release has no such endpoint. */
  readonly connect: (endpoint: string) => Promise<Socket> | undefined
  /** The host of its translators, if a read may need one. */
  readonly host?: Visited | undefined
}

/** A recent request that has succeeded. Its query and headers stay inside the object, because they hold live credentials. */
export interface SampledRead {
  readonly route: string
  /** The revision of the contract at which the request was answered. */
  readonly revision: number
  /** Whether the peer has checked the caller's certificate or token. The response then does not show what a stranger may see. */
  readonly isAuthenticated?: boolean
  /** Whether another read has the same credentials. */
  hasSameCaller(other: SampledRead): boolean
  /** Returns the same request as a stranger would send it. Undefined if it has no credentials. */
  withoutCredentials(): SampledRead | undefined
  /** Returns the request without its cookies, or itself if it has none. Undefined if it has no `Authorization` header. */
  withAuthorizationOnly?(): SampledRead | undefined
  /** Returns the request with which a browser loads a link of this page. Undefined for a link to another site. */
  follow(link: string, base: string | undefined): SampledRead | undefined
  /** Rejects if the release gives no answer before `signal` aborts. */
  send(target: ReplayTarget, signal: AbortSignal): Promise<Answer>
}

/** The answer to a read. A gRPC status appears as the nearest HTTP status, and `body` is then the message. */
export interface Answer {
  readonly status: number
  readonly contentType: string
  /** Only the beginning of a very large body. */
  readonly body: Buffer
  readonly isTranslated?: boolean
}

/** What a replay compares of an answer. */
export interface Summary {
  /** 0 if there was no answer. */
  readonly status: number
  readonly elapsedMs: number
  readonly bytes: number
  /** The types at each path of a JSON or gRPC answer, such as `.orders[].total`. The path of the whole answer is empty. */
  readonly fields: ReadonlyMap<string, ReadonlySet<string>>
  /** Absent if there was no answer, and for a script or stylesheet. */
  readonly content?: Content | undefined
  /** The route of a script or stylesheet that the page names, and that the release does not serve. */
  readonly missingAsset?: string | undefined
  /** Whether the answer is a page that ends in the middle of its content. */
  readonly breaksOff?: boolean
  readonly isTranslated?: boolean | undefined
}

/** Sends a read. It resolves with undefined if the release gives no answer in time. */
export type Send = (read: SampledRead) => Promise<Answer | undefined>

const fieldsMax = 300
const depthMax = 8
const assetsMax = 50
/** A digest of more text would stall the peer's callers. */
const digestedBytesMax = 128 * 1024

/** Whether a read was answered with a status of 2xx. */
export function isSuccess({ status }: { readonly status: number }): boolean {
  return status >= 200 && status < 300
}

/** Sends a read, and loads the scripts and stylesheets of its page. `served` has the links that need no second look, and gains some. */
export async function summarise(read: SampledRead, send: Send, served: Set<string>): Promise<Summary> {
  const begunMs = performance.now()
  const answer = await send(read)
  const elapsedMs = performance.now() - begunMs
  const fields = new Map<string, Set<string>>()
  if (answer === undefined) return { status: 0, elapsedMs, bytes: 0, fields }
  const { status, body, isTranslated } = answer
  const value = parseContent(answer)
  // WebDAV lists its results with a status for each.
  const isWebDav = value === undefined && status === 207
  addFields(fields, isWebDav ? [...(/HTTP\/1\.\d 2/.exec(body.toString()) ?? [])] : value, '', 0)
  const content = digestAnswer(answer, value)
  const html = isSuccess(answer) && isPage(answer) ? body.toString() : ''
  const missingAsset = await findMissingAsset(read, html, send, served)
  return {
    status,
    elapsedMs,
    bytes: body.byteLength,
    fields,
    content,
    missingAsset,
    breaksOff: breaksOff(html),
    isTranslated
  }
}

/** Returns the content of a JSON or gRPC answer, or undefined for any other answer. Many servers do not label their JSON. */
export function parseContent({ contentType, body }: Answer): unknown {
  return contentType.startsWith('application/grpc') ? fromProtobuf(body, 0) : maybeParseJson(body.toString())
}

function digestAnswer(answer: Answer, value: unknown): Content | undefined {
  if (value !== undefined) return digestValue(value)
  if (/javascript|text\/css/i.test(answer.contentType)) return undefined
  const digest = isPage(answer) ? digestPage : /[/+]xml/i.test(answer.contentType) ? digestXml : digestValue
  const content = digest(answer.body.toString('utf8', 0, digestedBytesMax))
  return answer.body.byteLength > digestedBytesMax ? { ...content, isCut: true } : content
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
  // The keys of a map are data, and may be secret.
  for (const [key, each] of entries)
    addFields(fields, each, isList ? `${path}[]` : `${path}.${toPattern(key.replace(/[./]/g, '_'))}`, depth + 1)
}

/** Reads a message without its schema. Field 2 becomes `f2`, with a list of its values. Undefined if the bytes are no message. */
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
      // Only some libraries write a field that has its default value.
      if (encoded.every(byte => byte === 0)) continue
      const isMessage = inner !== undefined && depth < depthMax && inner.some(byte => byte < 0x20)
      const value = (isMessage ? fromProtobuf(inner, depth + 1) : undefined) ?? encoded.toString('latin1')
      ;(message[`f${tag >>> 3}`] ??= []).push(value)
    }
    return message
  } catch {
    // A text and a message have the same wire type.
    return undefined
  }
}

function isPage({ contentType }: Answer): boolean {
  return /^(text\/html|application\/xhtml)/i.test(contentType)
}

/**
 * A server that streams a template has sent status 200 before the template fails. Gitea then appends a whole error page. One open tag
 * proves nothing, because minifiers drop `</html>`, and authors forget a `</div>`.
 */
function breaksOff(html: string): boolean {
  return ['html', 'div'].every(tag => html.split(`<${tag}`).length > html.split(`</${tag}`).length)
}

async function findMissingAsset(page: SampledRead, html: string, send: Send, served: Set<string>) {
  const { links, base } = assetLinksOf(html)
  for (const link of links.slice(0, assetsMax)) {
    const key = link.startsWith('/') ? link : `${page.route} ${link}`
    const asset = served.has(key) ? undefined : page.follow(link, base)
    if (asset !== undefined && isMissing(await send(asset))) return asset.route
    served.add(key)
  }
  return undefined
}

function isMissing(asset: Answer | undefined): boolean {
  // A single-page application answers every unknown path with its page.
  if (asset !== undefined && isSuccess(asset)) return isPage(asset) && /^\s*</.test(asset.body.toString('utf8', 0, 100))
  return asset === undefined || (asset.status >= 400 && asset.status !== 401 && asset.status !== 429)
}

/** Keeps no list of open elements. The links need none, and that list can be slow enough to stall the peer. */
class FlatParser extends Parser {
  protected override isVoidElement(): boolean {
    return true
  }
}

function assetLinksOf(html: string): { readonly links: string[]; readonly base: string | undefined } {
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
