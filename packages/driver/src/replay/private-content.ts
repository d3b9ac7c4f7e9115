// Decides whether the new release shows private content to a stranger. A status proves nothing here: a good release may replace its
// redirect with a login page, or serve its empty shell to all callers. So the stranger must get the very phrases that were private.

import { isSuccess, type Summary } from './answer.js'
import { hasDigit } from './content.js'
import { isPrivate, type Baseline } from './differences.js'

/** The phrases of one read that the running release gave to its caller both times, and to no stranger on any route. */
export interface PrivateContent {
  readonly baseline: Baseline
  readonly phrases: readonly number[]
  /** The phrases that are not part of the site's layout. */
  readonly own: readonly number[]
}

/** These routes belong to an application's shell or to its monitoring, and good releases open them. */
const harmlessRoute = /\/(locales?|i18n|lang)\/|\/(manifest\.json|robots\.txt|version|healthz?|ping)$|\.webmanifest$/

/** Returns the private content of each read that has some. */
export function findPrivateContent(baselines: readonly Baseline[]): PrivateContent[] {
  const open = new Set<number>()
  for (const { read, stranger, old } of baselines) {
    const shown = stranger ?? (read.isAuthenticated === true ? undefined : old[0])
    for (const phrase of shown?.content?.phrases ?? []) open.add(phrase)
  }
  const found = baselines.filter(mayBePrivate).flatMap(baseline => {
    const phrases = intersect(baseline.old.map(each => each.content?.phrases ?? [])).filter(each => !open.has(each))
    // On a public page, a time or a counter can differ from the stranger's by chance.
    return phrases.some(each => !hasDigit(each)) || (phrases.length > 0 && isPrivate(baseline))
      ? { baseline, phrases }
      : []
  })
  const pages = found.filter(each => pageOf(each.baseline) !== undefined)
  const hasSeveralPages = new Set(pages.map(each => each.baseline.read.route)).size > 1
  const layout = new Set(hasSeveralPages ? intersect(pages.map(each => each.phrases)) : [])
  return found.flatMap(({ baseline, phrases }) => {
    const own = phrases.filter(each => !layout.has(each))
    if (own.length > 0) return { baseline, phrases, own }
    // A single-page application serves the same shell on all of its routes.
    return pageOf(baseline) === 'scripted' ? [] : { baseline, phrases, own: phrases }
  })
}

/** Whether the new release's response to a stranger has this private content. */
export function isExposed({ baseline, phrases, own }: PrivateContent, stranger: Summary): boolean {
  const { content } = stranger
  if (!isSuccess(stranger) || content === undefined || content.page === 'login') return false
  const shown = new Set(content.phrases)
  const shareShown = (list: readonly number[]): number => list.filter(each => shown.has(each)).length / list.length
  // If no other page has revealed the layout, the links may be a menu, and one missing phrase the whole content.
  const isLayoutUnknown = baseline.old[0]?.content?.isMostlyLinks === true && own.length === phrases.length
  return shareShown(own) >= (isLayoutUnknown ? 1 : 0.9) && shareShown(phrases) > 0.5
}

function mayBePrivate(baseline: Baseline): boolean {
  const { read, stranger } = baseline
  if (stranger?.content === undefined || stranger.content.isCut) return false
  // An error or a rate limit does not show what a stranger may see.
  if (stranger.status >= 500 || stranger.status === 429) return false
  return pageOf(baseline) !== 'shell' && !harmlessRoute.test(read.route)
}

function pageOf({ old }: Baseline) {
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
