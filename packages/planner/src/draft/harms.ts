// A harm is a fault of a release that Instar knows before the release is signed. Such a release is refused, unless its author names each
// harm with `--accept`. The descriptor then records the harms for the signers.

import {
  addAcceptedHarms,
  appendVersion,
  formatCount,
  formatNameList,
  InstarError,
  joinReleaseNotes,
  listVersionsWithAncestors,
  findSupersedingVersion,
  splitAcceptedHarms,
  splitReleaseNotes,
  versionEntryOf,
  type AcceptedHarm,
  type Descriptor,
  type VersionLog
} from '@instar/formats'
import { createBadInputError } from './inputs.js'

/** The kinds of harm that only the check of a release finds. */
const checkedKinds = ['initialize', 'index', 'check'] as const

/** The first part of the name of a harm. */
type HarmKind = (typeof checkedKinds)[number] | 'label' | 'group' | 'peer' | 'class' | 'calls' | 'translator'

/** A known fault of a release. */
export interface Harm extends AcceptedHarm {
  /** The lines that say how to remove the harm. They may begin with the evidence. */
  readonly remedy: readonly string[]
}

const subjectLengthMax = 64

/** Returns the name of a harm, such as `label:role=master`. It needs no quotation marks in a shell, and has no comma. */
export function toHarmName(kind: HarmKind, subject = ''): string {
  return subject === '' ? kind : `${kind}:${subject.replace(/[^\p{L}\p{N}_.=:/@+-]/gu, '_').slice(0, subjectLengthMax)}`
}

/**
 * Returns the draft with its harms in the notes of its descriptor. Several harms may share a name.
 *
 * @param accepted the values of `--accept`
 * @throws InstarError `HarmNotAccepted` with all harms that `accepted` lacks, or `BadInput` if an accepted name matches no harm
 */
export function acceptHarms<Draft extends { readonly descriptor: Descriptor; readonly log: VersionLog }>(
  draft: Draft,
  found: readonly Harm[],
  accepted: readonly string[] = []
): Draft {
  const harms = [...new Map(found.map(each => [`${each.name} ${each.text}`, each])).values()]
  const unmatched = [...new Set(accepted)].filter(name => !harms.some(each => each.name === name))
  const open = harms.filter(each => !accepted.includes(each.name))
  const stale = `This release has no harm with the name ${formatNameList(unmatched)}: remove that from --accept.`
  if (open.length > 0) throw createRefusal(open, unmatched.length === 0 ? [] : [stale])
  if (unmatched.length > 0) throw createBadInputError(stale)
  if (harms.length === 0) return draft
  const { text, source, isUnchecked } = splitReleaseNotes(draft.descriptor.notes)
  const descriptor = {
    ...draft.descriptor,
    notes: joinReleaseNotes(addAcceptedHarms(text, harms), source, isUnchecked)
  }
  return { ...draft, descriptor, log: appendVersion(draft.log.slice(0, -1), descriptor) }
}

function createRefusal(harms: readonly Harm[], remarks: readonly string[]): InstarError {
  const names = [...new Set(harms.map(each => each.name))]
  const lines = [
    `Nothing was signed, because the release has ${formatCount(harms.length, 'known harm')}.`,
    ...harms.flatMap(({ text, remedy }, i) => ['', `${i + 1}. ${text}`, ...remedy.map(line => `   ${line}`)]),
    '',
    ...remarks,
    `To release it anyway, add --accept ${names.join(',')}`,
    'The signers see each accepted harm.'
  ]
  return new InstarError('HarmNotAccepted', lines.join('\n'), { detail: { isListing: true, harms: names } })
}

/**
 * Returns the accepted harms that a promotion brings to the peers of version `from`. A promotion runs no check, so it cannot find these
 * harms itself.
 */
export function listPromotedHarms(log: VersionLog, from: number, promoted: number): AcceptedHarm[] {
  const had = new Set(listVersionsWithAncestors(log, [from]))
  const harms = listVersionsWithAncestors(log, [promoted])
    .filter(each => !had.has(each) && findSupersedingVersion(log, each) === undefined)
    .flatMap(each => splitAcceptedHarms(versionEntryOf(log, each).descriptor.notes).harms)
    .filter(({ name }) => checkedKinds.some(kind => name.split(':')[0] === kind))
  return [...new Map(harms.map(each => [`${each.name} ${each.text}`, each])).values()]
}
