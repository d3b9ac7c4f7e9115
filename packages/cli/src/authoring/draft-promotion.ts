// Decides what `instar promote` publishes: a new version with the bundles of an earlier one, for other channels (§4).
import {
  ancestryOf,
  channelsOf,
  classesAt,
  entryOf,
  InstarError,
  supersederOf,
  updateAt,
  newestOf,
  stableChannel
} from '@instar/core'
import type { RepairOptions } from '../options/upgrade.js'
import { badVersionsOf, haltOf } from '../trust/roll-out.js'
import { canTakeOver, checkWays, furtherStartsOf, migrationHints, hasSameContracts } from './channel-checks.js'
import { builtOn, choosePlace, parentsOfPlace, type PlaceOnWay } from './place-on-way.js'
import { draftUpgrade, type Draft, type Knowledge, type ReleaseTerms } from './draft-upgrade.js'
import type { StartModule } from './superseding.js'

/** The author's choices for a promotion. */
export type PromotionChoices = Omit<ReleaseTerms, 'title'> & RepairOptions

/** Drafts the version that gives the code of `promoted` to the chosen channels. @throws InstarError BadInput */
export async function draftPromotion(
  promoted: number,
  choices: PromotionChoices,
  knowledge: Knowledge
): Promise<Draft> {
  const { log, status, published } = knowledge
  assertSound(promoted, knowledge)
  const { causes, ...place } = choosePlace(log, status, choices, promoted)
  assertNotOlder(promoted, place, choices, knowledge)
  const parents = parentsOfPlace(place)
  // The promoted code was not built on the bases, so only their own peers get it on the author's word.
  const further = furtherStartsOf(log, place, status).filter(each =>
    canTakeOver(log, [promoted, ...builtOn(choices)], each)
  )
  const starts = [...parents, ...further, ...place.supersedes.filter(each => canTakeOver(log, [promoted], each))]
  const named = (choices.from ?? []).filter(({ entry = 'none' }) => entry !== 'none')
  if (named.length > 0)
    throw new InstarError(
      'BadInput',
      'A promotion has no modules of its own: give --from only a version, or use instar release.'
    )
  const code = [...classesAt(log, promoted)]
  const changed = code.filter(([name, upgrade]) =>
    [...parents, ...place.supersedes].some(each => classesAt(log, each).get(name) !== upgrade)
  )
  const modules: StartModule[] = []
  for (const [name] of changed.length === 0 ? code : changed) {
    const module = await published.at(name, promoted)
    modules.push(...[...new Set(starts)].map(from => ({ ...module, from })))
  }
  const { title, notes, classes } = entryOf(log, promoted).descriptor
  const terms = {
    ...choices,
    title,
    notes: choices.notes || notes,
    needs: choices.needs ?? classes[0]?.needs,
    health: choices.health ?? (changed.length > 1 ? undefined : classes[0]?.health)
  }
  const draft = await draftUpgrade({ ...terms, ...knowledge, modules, place, base: promoted })
  const superseded = causes.map(cause => `${cause}. This release supersedes it.`)
  return {
    ...draft,
    hints: [...superseded, ...checkWays(draft.log, status, choices), ...migrationHints(draft.log), ...draft.hints]
  }
}

/** What has not passed does not spread (promise E). */
function assertSound(version: number, { log, status }: Knowledge): void {
  if (version > log.length || updateAt(log, version) !== undefined)
    throw new InstarError('BadInput', `The service has no version ${version}: see instar status --history.`)
  const by = supersederOf(log, version)
  const bad = channelsOf(entryOf(log, version).descriptor)
    .flatMap(channel => badVersionsOf(log, status, channel))
    .find(each => each.version <= version && !each.isResumed)
  const cause =
    by === undefined ? (haltOf(status, version) ?? bad?.cause) : `Version ${by} supersedes version ${version}`
  if (cause !== undefined)
    throw new InstarError(
      'BadInput',
      `${cause}. Promote a repair instead${by === undefined ? `, or first run instar resume ${bad?.version ?? version}` : ''}.`
    )
}

/** No peer gets older code on newer data. */
function assertNotOlder(
  promoted: number,
  { channels, mainBase }: PlaceOnWay,
  choices: RepairOptions,
  { log }: Knowledge
): void {
  for (const [channel, base] of Object.entries(channels ?? { [stableChannel]: mainBase })) {
    if (newestOf(log, channel) !== undefined && ancestryOf(log, [base]).includes(promoted))
      throw new InstarError(
        'BadInput',
        `The channel ${channel} already has the changes of version ${promoted}. To go back to that code, use instar revert.`
      )
    if (!hasSameContracts(log, base, promoted))
      throw new InstarError(
        'BadInput',
        `Version ${base} of the channel ${channel} has another contract than version ${promoted}. Release the upgrade for both channels, as in instar release <upgrade> --channel ${channel === stableChannel ? 'all' : `${stableChannel},${channel}`}.`
      )
    if (!builtOn(choices).includes(base) && !canTakeOver(log, [promoted], base))
      throw new InstarError(
        'BadInput',
        `Version ${promoted} was not built on version ${base} of the channel ${channel}, so it may lack its changes, or misread its data. Release code that has both with --channel all. If version ${promoted} does read that data, add --from ${base}.`
      )
  }
}
