// Makes a page load only the files of its own release. A cookie cannot select the release, because all tabs of a browser share it. So the
// page loads each file by a pinned URL: a URL whose prefix identifies the release. Relative imports inherit that prefix. An import map adds
// the prefix to the other imports, which are those with absolute paths and those in inline scripts. Without the import map, a module that
// is imported in both ways would also run twice, once under each URL.

import { unescape } from 'node:querystring'
import { maybeParseJson, pinnedAssetUrlPrefix, toUrlPath } from '@instar/formats'
import { Parser } from 'htmlparser2'
import { isScriptSource } from './page-scripts.js'

/** An opening tag. `from` and `to` are positions in the text of the page. */
interface Tag {
  readonly name: string
  readonly attributes: Readonly<Record<string, string>>
  readonly from: number
  readonly to: number
}

type Edit = readonly [from: number, to: number, text: string]
type Files = ReadonlyMap<string, unknown>

/** A placeholder for the peer's address, which is unknown at build time. */
const placeholderOrigin = 'http://page.invalid'
const tagsWithSource = new Set(['script', 'img', 'source', 'audio', 'video', 'track'])
/**
 * Matches the `rel` values of the `<link>` tags whose URLs are pinned to the release. Other links keep their URLs: for example, the URL of
 * a manifest identifies an installed application.
 */
const loadingLink = /\b(stylesheet|modulepreload|preload|icon)\b/i

/** An HTML file among the assets. */
export class HtmlPage {
  readonly path: string
  readonly #text: string
  readonly #tags: Tag[] = []
  readonly #base: string

  /** @param path the path of the page's URL */
  constructor(path: string, text: string) {
    this.path = path
    this.#text = text
    const parser: Parser = new Parser({
      onopentag: (name, attributes) =>
        void this.#tags.push({ name, attributes, from: parser.startIndex, to: parser.endIndex + 1 })
    })
    parser.end(text)
    const own = placeholderOrigin + toUrlPath(path)
    this.#base = URL.parse(this.#tags.find(tag => tag.name === 'base')?.attributes['href'] ?? '', own)?.href ?? own
  }

  /** Returns the paths of the page's scripts that must be compiled. @throws Error if one is missing, or is not loaded as a module */
  listSources(files: Files): string[] {
    return this.#tags.flatMap(({ name, attributes: { src, type } }) => {
      const path = unescape(this.#resolve(src)?.pathname ?? '')
      if (name !== 'script' || !isScriptSource(path)) return []
      const subject = `${this.path.slice(1)} loads ${src}`
      if (!files.has(path)) throw new Error(`${subject}, which is not in the folder; correct the path`)
      if (type !== 'module') throw new Error(`${subject} as a classic script; add type="module"`)
      return path
    })
  }

  /**
   * Returns the text of the page, which loads the compiled form of its scripts. The URL of each loaded file begins with `prefix`. Without
   * `prefix`, all other URLs stay as they are.
   */
  rewriteUrls(prefix: string | undefined, files: Files): string {
    const imports = prefix === undefined ? [] : this.#pinImports(prefix)
    const edits = [...imports, ...this.#tags.flatMap(tag => this.#rewriteTag(tag, prefix ?? '', files))]
    return edits
      .sort(([a], [b]) => a - b)
      .reduceRight((text, [from, to, added]) => text.slice(0, from) + added + text.slice(to), this.#text)
  }

  /** Resolves a URL in the page. Returns undefined if it points to another origin than the peer. */
  #resolve(reference: string | undefined): URL | undefined {
    const url = reference ? URL.parse(reference, this.#base) : null
    return url?.origin === placeholderOrigin ? url : undefined
  }

  #rewriteTag({ name, attributes, from, to }: Tag, prefix: string, files: Files): Edit[] {
    if (name === 'link' ? !loadingLink.test(attributes['rel'] ?? '') : !tagsWithSource.has(name)) return []
    const key = name === 'link' ? 'href' : 'src'
    const url = this.#resolve(attributes[key])
    if (url === undefined) return []
    const [path, pinned] = [unescape(url.pathname), prefix + url.pathname]
    const ending = isScriptSource(path) && !files.has(path) ? '.js' : ''
    if (!files.has(path + ending) || prefix + ending === '') return []
    const hasStyles = name === 'script' && ending !== '' && files.has(`${path}.css`)
    const styles = hasStyles ? formatTag('link', { rel: 'stylesheet', href: `${pinned}.css` }) : ''
    return [[from, to, styles + formatTag(name, { ...attributes, [key]: pinned + ending + url.search + url.hash })]]
  }

  /** Adds an import map, or extends the page's existing one, because some browsers support only one per page. */
  #pinImports(prefix: string): Edit[] {
    const scripts = this.#tags.filter(tag => tag.name === 'script')
    if (scripts.length === 0 || this.#resolve('/') === undefined) return []
    const imports = { '/': `${prefix}/`, [pinnedAssetUrlPrefix]: pinnedAssetUrlPrefix }
    const own = scripts.find(tag => tag.attributes['type'] === 'importmap')
    if (own === undefined) {
      const at = this.#tags.find(tag => tag.name !== 'html' && tag.name !== 'head')?.from ?? 0
      return [[at, at, `<script type="importmap">${JSON.stringify({ imports })}</script>`]]
    }
    const end = own.to + this.#text.slice(own.to).search(/<\/script|$/i)
    const map = this.#pinSpecifiers(maybeParseJson(this.#text.slice(own.to, end)), prefix)
    if (typeof map !== 'object' || map === null)
      throw new Error(`the import map of ${this.path.slice(1)} is not a JSON object; correct it`)
    const merged = { ...map, imports: { ...imports, ...(map as { imports?: object }).imports } }
    return [[own.to, end, JSON.stringify(merged).replaceAll('<', '\\u003c')]]
  }

  /**
   * Adds the release's URL prefix to the paths in a part of an import map. Each key appears both with and without the prefix, because
   * imports by absolute path still use the key without the prefix.
   */
  #pinSpecifiers(value: unknown, prefix: string): unknown {
    if (typeof value === 'string')
      return (
        (/^\.{0,2}\//.test(value) ? this.#resolve(value)?.href.replace(placeholderOrigin, prefix) : undefined) ?? value
      )
    if (typeof value !== 'object' || value === null) return value
    return Object.fromEntries(
      Object.entries(value).flatMap(([key, inner]) =>
        [key, this.#pinSpecifiers(key, prefix)].map(each => [each, this.#pinSpecifiers(inner, prefix)])
      )
    )
  }
}

function formatTag(name: string, attributes: Tag['attributes']): string {
  const quote = (value: string): string => `"${value.replaceAll('&', '&amp;').replaceAll('"', '&quot;')}"`
  return `<${[name, ...Object.entries(attributes).map(([key, value]) => `${key}=${quote(value)}`)].join(' ')}>`
}
