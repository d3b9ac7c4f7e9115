// Decides which requests get a static asset as their response, and from which release. A page loads its files by *pinned URLs*, which
// contain the id of the file's release. All other URLs refer to the running release. Path traversal is impossible: a request's path is only
// a key in the signed index of assets, and never reaches the file system.

import { unescape } from 'node:querystring'
import { CallError, pinnedAssetUrlPrefix, toUrlPath } from '@instar/formats'
import { ContractRoutes } from '../access/contract-routes.js'
import { assertMayReadAssets } from '../access/scope.js'
import type { AdmittedHttpExchange } from './exchange.js'
import { hasHashInName } from './hashed-name.js'
import type { RequestHead } from './request-head.js'
import type { ServedVersionsSnapshot } from './route-request.js'
import type { Asset } from './send-asset.js'

/** The assets of one release. */
export interface AssetSet {
  /** The id of this set of assets in pinned URLs, which always refer to one release. */
  readonly id: string
  readonly className: string
  /** The assets by their paths, such as `/index.html`. */
  readonly files: ReadonlyMap<string, Asset>
}

/** The releases whose assets a peer may serve now. */
export interface ServedAssets {
  /** Returns the assets of a served version, by default of the running one. Undefined if it has none. */
  forVersion(version: number | undefined): AssetSet | undefined
  /** Returns the assets with the given id. The id comes from a pinned URL, which always refers to one release. */
  findById(id: string): AssetSet | undefined
  /** Returns the assets of the releases that the peer has run lately, the latest first. */
  recent(): readonly AssetSet[]
}

type AssetChoice = {
  readonly set: AssetSet
  /** Set if a request for the same URL goes to the service unless it is a navigation. */
  readonly isOnlyForNavigation?: boolean
} & ({ readonly asset: Asset } | { readonly location: string })

const pinnedPath = new RegExp(`^${pinnedAssetUrlPrefix}([0-9a-f]+)(/.*)$`)
const htmlPath = /\.html?$/i

/**
 * Serves a GET or HEAD request from the static assets. Returns undefined if the request is for the service.
 *
 * @throws CallError NotAdmitted, UnknownMethod
 */
export function maybeServeAsset(
  exchange: AdmittedHttpExchange,
  assets: ServedAssets,
  served: ServedVersionsSnapshot
): Promise<undefined> | undefined {
  const { head, token } = exchange
  if (exchange.isWebSocket || exchange.member !== undefined || head.path.startsWith('/.instar/')) return undefined
  const isPinned = head.path.startsWith(pinnedAssetUrlPrefix)
  const choice = isPinned ? choosePinnedAsset(head, assets) : chooseUnpinnedAsset(head, assets, served)
  // The same URL can return an HTML page or the result of a query, depending on `Accept`. Without `Vary`, the browser's back button could
  // show the cached query result instead of the page. Other files must not have this `Vary`, because a service worker stores them with
  // another `Accept` than the page sends, and would not find them offline.
  if (choice === undefined || choice.isOnlyForNavigation === true) exchange.response.setHeader('vary', 'Accept')
  if (choice === undefined) return undefined
  if (token !== undefined) assertMayReadAssets(token, choice.set.className)
  if ('asset' in choice)
    return import('./send-asset.js').then(({ sendAsset }) => sendAsset(exchange, choice.asset, isPinned))
  const location = toUrlPath(choice.location) + (exchange.request.url ?? '').slice(head.path.length)
  exchange.reply({ status: 307, headers: ['location', location, 'cache-control', 'no-store'], body: new Uint8Array() })
  return Promise.resolve(undefined)
}

function choosePinnedAsset(head: RequestHead, assets: ServedAssets): AssetChoice {
  const [, id = '', path = ''] = pinnedPath.exec(unescape(head.path)) ?? []
  const set = assets.findById(id)
  const asset = set?.files.get(path)
  if (set === undefined || asset === undefined)
    throw new CallError('UnknownMethod', {
      message: `This peer does not serve ${head.path.slice(0, 200)}. Its release may be halted or too old: reload the page.`
    })
  // If a browser navigates to an HTML page under a release-specific URL, redirect it to the running release's page. Otherwise a link could
  // open an old page with bugs that a patch has fixed.
  return htmlPath.test(path) && acceptsHtml(head) ? { set, location: path } : { set, asset }
}

function chooseUnpinnedAsset(
  head: RequestHead,
  assets: ServedAssets,
  { facades }: ServedVersionsSnapshot
): AssetChoice | undefined {
  // Until the first host process has started, the service's routes are unknown. So treat the request as a call, which waits for the host.
  if (facades.length === 0) return undefined
  const path = unescape(head.path)
  const methods = facades.flatMap(facade => ContractRoutes.of(facade).find(head.verb, head.path) ?? [])
  const declared = methods.filter(method => method.http !== undefined)
  const isPage = isNavigation(head)
  // A route without parameters takes precedence over a file with the same path. A route with parameters does not, because a route such as
  // `/{name}` would hide all files.
  if ((isPage ? declared : methods).some(method => !method.path.includes('{'))) return undefined
  const set = assets.forVersion(head.version)
  const file = path.endsWith('/') ? `${path}index.html` : path
  if (isPage) {
    const own = findAsset(set, file) ?? (declared.length === 0 ? findPageByShortPath(set, path) : undefined)
    const page = own ?? (declared.length === 0 ? findAsset(set, '/index.html') : undefined)
    return page && { ...page, isOnlyForNavigation: own === undefined || methods.length > declared.length }
  }
  const referring = findRefererAssetSet(head, assets)
  if (referring?.files.has(path) === true)
    return { set: referring, location: pinnedAssetUrlPrefix + referring.id + path }
  const current = findAsset(set, file)
  if (current !== undefined || methods.length > 0 || isCall(head)) return current
  // Bundlers load some files by absolute URLs that they compute at run time, so an old page may request a file of an earlier release. Any
  // other file ends with its release, because a patch may have removed it on purpose.
  const earlier = hasHashInName(path) ? assets.recent().find(each => each.files.has(path)) : undefined
  return findPageByShortPath(set, path) ?? findAsset(earlier, path)
}

/** Finds the HTML page for a path such as `/about`, which is `about/index.html` or `about.html`. */
function findPageByShortPath(set: AssetSet | undefined, path: string): AssetChoice | undefined {
  // Redirect to the path with a trailing slash, which the relative links in the folder's `index.html` need.
  if (set?.files.has(`${path}/index.html`) === true) return { set, location: `${path}/` }
  return findAsset(set, `${path}.html`)
}

function findAsset(set: AssetSet | undefined, path: string): AssetChoice | undefined {
  const asset = set?.files.get(path)
  return set && asset && { set, asset }
}

/**
 * If the `Referer` header shows that a release's stylesheet or worker has sent the request, returns the assets of that release. This is
 * needed because the page's import map does not rewrite absolute URLs inside such files.
 */
function findRefererAssetSet({ headers: { referer = '' } }: RequestHead, assets: ServedAssets): AssetSet | undefined {
  const [, id] = pinnedPath.exec(URL.parse(referer)?.pathname ?? '') ?? []
  return id === undefined ? undefined : assets.findById(id)
}

/** Whether a browser opens the URL as a page. `Sec-Fetch-Mode` would be exact, but browsers omit it without TLS. */
function isNavigation(head: RequestHead): boolean {
  return acceptsHtml(head) && !isCall(head)
}

function isCall({ headers, url }: RequestHead): boolean {
  return headers['instar-version'] !== undefined || /[?&]args=/.test(url)
}

function acceptsHtml({ headers }: RequestHead): boolean {
  return headers.accept?.includes('text/html') === true
}
