import { classesAt, InstarError } from '@instar/core'
import type { Draft, Knowledge } from '@instar/planner'
import type { Proposal } from '@instar/signer'
import type { PublishedClasses } from './build-class.js'
import type { ReadTrust } from '../trust/read-trust.js'
import { flawOfSchedule } from './build-schedule.js'

/** What the local peer knows about the network. */
export interface NetworkView extends Knowledge {
  readonly trust: ReadTrust
  readonly published: PublishedClasses
}

export interface BuiltUpgrade extends Draft {
  readonly proposal: Proposal
}

/** Checks the schedules of a draft against the signed groups, and adds the proposal. Writes no files. @throws InstarError BadInput */
export async function proposeDraft(draft: Draft, trust: ReadTrust): Promise<BuiltUpgrade> {
  const { admissionOf, propose } = await import('@instar/signer')
  const { descriptor, log, bundles } = draft
  const [trusted, nowMs] = [trust.trusted.state, Date.parse(descriptor.createdAt)]
  const classes = [...classesAt(log, descriptor.version).keys()]
  const groups = [...admissionOf(trusted).groups.values()]
  for (const { schedule, stableMs } of descriptor.classes) {
    const flaw = flawOfSchedule(schedule, { nowMs, classes, groups, stableMs })
    if (flaw !== undefined) throw new InstarError('BadInput', flaw)
  }
  const manifests = bundles.map(each => each.manifest)
  return { ...draft, proposal: propose('upgrade', { descriptor, manifests }, { trusted, nowMs }) }
}
