// Decides whether the new release shows private content to an anonymous caller. The status is not enough: a good release may replace a
// redirect with a login page, or serve its empty application shell to all callers. So content counts as exposed only if the anonymous
// caller gets the same phrases that were private before.

import { hasSuccessStatus, type ResponseSummary } from './response-summary.js'
import { isChecksumOfPhraseWithDigit } from './content-digest.js'
import { isPrivateReadRequest, type ReadRequestBaseline } from './differences.js'

/**
 * The private phrases (pieces of text) in the response to one request. The running release returned them in both responses to the original
 * caller, and never to an anonymous caller on any route.
 */
export interface PrivateContent {
  readonly baseline: ReadRequestBaseline
  readonly phrases: readonly number[]
  /** The private phrases (pieces of text) that belong to this page, rather than to the layout that all pages of the site share. */
  readonly own: readonly number[]
}

/**
 * Matches the routes of an application's generic assets (such as translations and manifests) and of its monitoring. These routes are never
 * treated as private, because a good release may make them public.
 */
const harmlessRoute = /\/(locales?|i18n|lang)\/|\/(manifest\.json|robots\.txt|version|healthz?|ping)$|\.webmanifest$/

/** Whether a good release may open this route to strangers without a word. */
export function isHarmlessRoute(route: string): boolean {
  return harmlessRoute.test(route)
}

/** Returns the checksums of the phrases that the running release has shown to anonymous callers. */
export function listPublicPhrases(baselines: readonly ReadRequestBaseline[]): Set<number> {
  const open = new Set<number>()
  for (const { read, stranger, old } of baselines) {
    const shown = stranger ?? (read.isAuthenticated === true ? undefined : old[0])
    for (const phrase of shown?.content?.phrases ?? []) open.add(phrase)
  }
  return open
}

/** Returns the private content of each read that has some. */
export function findPrivateContent(baselines: readonly ReadRequestBaseline[]): PrivateContent[] {
  const open = listPublicPhrases(baselines)
  const found = baselines.filter(mayBePrivate).flatMap(baseline => {
    const phrases = intersect(baseline.old.map(each => each.content?.phrases ?? [])).filter(each => !open.has(each))
    // If the page looks public, treat it as private only if one of its private phrases contains no digit. A phrase with digits may be a
    // time or a counter, which can differ from the anonymous response by chance.
    return phrases.some(each => !isChecksumOfPhraseWithDigit(each)) ||
      (phrases.length > 0 && isPrivateReadRequest(baseline))
      ? { baseline, phrases }
      : []
  })
  const pages = found.filter(each => pageKindOf(each.baseline) !== undefined)
  const hasSeveralPages = new Set(pages.map(each => each.baseline.read.route)).size > 1
  const layout = new Set(hasSeveralPages ? intersect(pages.map(each => each.phrases)) : [])
  return found.flatMap(({ baseline, phrases }) => {
    const own = phrases.filter(each => !layout.has(each))
    if (own.length > 0) return { baseline, phrases, own }
    // All private phrases of this page belong to the site's shared layout. Skip the page if it has scripts, because a single-page
    // application serves the same shell on all routes.
    return pageKindOf(baseline) === 'scripted' ? [] : { baseline, phrases, own: phrases }
  })
}

/** Whether the new release's response to an anonymous caller contains this private content. */
export function isPrivateContentExposed(
  { baseline, phrases, own }: PrivateContent,
  stranger: ResponseSummary
): boolean {
  const { content } = stranger
  if (!hasSuccessStatus(stranger) || content === undefined || content.page === 'login') return false
  const shown = new Set(content.phrases)
  const shareShown = (list: readonly number[]): number => list.filter(each => shown.has(each)).length / list.length
  // If the page consists mostly of links and the site's shared layout is unknown, report an exposure only if all phrases are shown. The
  // links may be a public menu, so a single missing phrase may be the page's entire private content.
  const isLayoutUnknown = baseline.old[0]?.content?.isMostlyLinks === true && own.length === phrases.length
  return shareShown(own) >= (isLayoutUnknown ? 1 : 0.9) && shareShown(phrases) > 0.5
}

function mayBePrivate(baseline: ReadRequestBaseline): boolean {
  const { read, stranger } = baseline
  if (stranger?.content === undefined || stranger.content.isCut) return false
  // An error or a rate limit does not show what an anonymous caller may see.
  if (stranger.status >= 500 || stranger.status === 429) return false
  return pageKindOf(baseline) !== 'shell' && !isHarmlessRoute(read.route)
}

function pageKindOf({ old }: ReadRequestBaseline) {
  return old[0]?.content?.page
}

function intersect([first = [], ...others]: ReadonlyArray<Iterable<number>>): number[] {
  return others.reduce<number[]>(
    (common, list) => {
      const members = new Set(list)
      return common.filter(each => members.has(each))
    },
    [...first]
  )
}
