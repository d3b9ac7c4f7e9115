// Reduces a response to checksums of its phrases, so that a replay can recognise private content without keeping it.
// A *phrase* is a line of text, or a JSON value with its key.

import { crc32 } from 'node:zlib'

/** The checksums of a response's phrases, which are its lines of text or its JSON values. */
export interface ContentDigest {
  /** The checksums of the response's phrases. For a long response, only the first phrases are included. */
  readonly phrases: Int32Array
  /** Whether the response may have more phrases than were checksummed. */
  readonly isCut: boolean
  /**
   * The kind of an HTML page. A `login` page has a password field. A `shell` is almost empty, and loads its content with scripts. Any other
   * page is `scripted` if it has a script, and `plain` if not.
   */
  readonly page?: 'plain' | 'scripted' | 'shell' | 'login'
  /** Set for HTML. Whether most texts of the page are links, as in a menu. */
  readonly isMostlyLinks?: boolean
}

const phrasesMax = 2000
const depthMax = 16
/**
 * An HTML page is classified as a `shell` if it has a script and fewer than this many characters of text. A shell is an almost empty page
 * that loads its content with scripts.
 */
const shellCharactersMax = 40
const layoutTags = new Set('title script style noscript template svg nav header footer aside button label'.split(' '))
const emptyMountPoint = /\bid=["']?(app|root|__next|__nuxt)\b[^<>]{0,200}>\s*<\/|<app-root/
/** Matches phrases that do not count as content: greetings, account links, placeholders and status words. */
const boilerplatePhrase =
  /^((hi|hello|welcome|loading|please wait|(logged|signed) in)\b.{0,20}|(log|sign) ?out|ok|up|pong|healthy|success)$/i

/** Whether the phrase with this checksum contains a digit. The lowest bit of the checksum stores that. */
export function isChecksumOfPhraseWithDigit(checksum: number): boolean {
  return (checksum & 1) === 1
}

/** Computes a checksum for each text fragment or value in a response. The response is parsed JSON, a gRPC message or plain text. */
export function digestResponseValue(whole: unknown): ContentDigest {
  const phrases = new Set<number>()
  const visit = (value: unknown, key: string, depth: number): void => {
    if (typeof value === 'string' || typeof value === 'number') addPhrases(phrases, String(value), key)
    else if (typeof value === 'object' && value !== null && depth < depthMax && phrases.size < phrasesMax)
      for (const [name, each] of Object.entries(value)) visit(each, Array.isArray(value) ? key : name, depth + 1)
  }
  visit(whole, '', 0)
  return { phrases: Int32Array.from(phrases), isCut: phrases.size >= phrasesMax }
}

/** Computes the phrase checksums of the text in an XML document. */
export function digestXml(xml: string): ContentDigest {
  return digestResponseValue(xml.replace(/<(?!!\[CDATA)[^<>]*>/g, '\n'))
}

/** Computes the phrase checksums of an HTML page, without its navigation and its scripts. */
export function digestHtmlPage(html: string): ContentDigest {
  const { text, isMostlyLinks } = extractText(html)
  const content = { ...digestResponseValue(text), isMostlyLinks }
  if (/\btype=["']?password/i.test(html)) return { ...content, page: 'login' }
  if (!/<script/i.test(html)) return { ...content, page: 'plain' }
  const isShell = emptyMountPoint.test(html) || text.replace(/\s+/g, '').length < shellCharactersMax
  return { ...content, page: isShell ? 'shell' : 'scripted' }
}

function addPhrases(phrases: Set<number>, text: string, key: string): void {
  for (const [line] of text.matchAll(/\S.*/g)) {
    if (phrases.size >= phrasesMax) return
    const phrase = line.trimEnd()
    if (/[\p{L}\d]/u.test(phrase) && !boilerplatePhrase.test(phrase))
      phrases.add((crc32(`${key.slice(0, 80)} ${phrase}`) << 1) | Number(/\d/.test(phrase)))
  }
}

/** Extracts a page's text, with one line for each text between two tags. It builds no tree, so it takes linear time for any page. */
function extractText(html: string) {
  const lines: string[] = []
  let skippedTag: string | undefined
  let links = 0
  for (const [, slash, name = '', text] of html.matchAll(/<(\/?)([\w-]*)[^<>]*>?|([^<]+)/g)) {
    const tag = name.toLowerCase()
    if (skippedTag !== undefined) skippedTag = slash === '/' && tag === skippedTag ? undefined : skippedTag
    else if (text !== undefined) lines.push(text)
    else if (slash === '' && layoutTags.has(tag)) skippedTag = tag
    else if (slash === '' && tag === 'a') links++
  }
  return { text: lines.join('\n'), isMostlyLinks: 2 * links > lines.filter(each => /\S/.test(each)).length }
}
