import { appendVersion, splitAcceptedHarms, splitReleaseNotes, versionEntryOf } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { listCallerHarms, listCallerWarnings } from '../../src/draft/affected-callers.js'
import { draftPromotion } from '../../src/draft/draft-promotion.js'
import type { ReleaseDraft } from '../../src/draft/draft-upgrade.js'
import { acceptHarms, toHarmName, type Harm } from '../../src/draft/harms.js'
import {
  beta,
  containing,
  createLog,
  createPlannerContext,
  firstVersion,
  listUpgrades,
  patch,
  peerAt,
  releaseSettings,
  type VersionSpec
} from '../builders.js'

function createDraft(notes = ''): ReleaseDraft {
  const log = createLog(firstVersion, { notes })
  return { descriptor: versionEntryOf(log, 2).descriptor, log, modules: [], bundles: [], programFiles: [], hints: [] }
}

const fees: Harm = { name: 'initialize:fees', text: 'Upgraded peers lack the fees.', remedy: ['Write a migration.'] }
const label: Harm = { name: 'label:role=master', text: 'No peer is a master.', remedy: ['Correct --schedule.'] }

describe('a release with known harms', () => {
  it('is refused with all harms, each remedy, and then the option', () => {
    expect(() => acceptHarms(createDraft(), [fees, label, fees])).toThrow(
      /2 known harms[^]*1\. Upgraded.*\n +Write a migration[^]*2\. No peer.*\n +Correct[^]*--accept initialize:fees,label:role=master\n/
    )
  })

  it('is refused for the harms that its author has not named', () => {
    expect(() => acceptHarms(createDraft(), [fees, label], [fees.name])).toThrow(
      expect.objectContaining({ code: 'HarmNotAccepted', detail: { isListing: true, harms: [label.name] } })
    )
  })

  it.for([[[]], [[fees]]])('reports a name that matches no harm, beside %j', ([harms]) => {
    expect(() => acceptHarms(createDraft(), harms!, ['initialize:fes'])).toThrow('no harm with the name initialize:fes')
  })

  it('records the accepted harms before the trailers, which Instar 0.6.0 expects last', () => {
    const trailers = `Checked: no\n\nSource-Commit: ${'a'.repeat(40)}`
    const before = createDraft(`Adds customs.\n\n${trailers}`)
    const { descriptor, log } = acceptHarms(before, [fees], [fees.name])
    expect(descriptor.notes).toBe(`Adds customs.\n\nAccepted harm (initialize:fees): ${fees.text}\n\n${trailers}`)
    expect(log).toEqual(appendVersion(before.log.slice(0, 1), descriptor))
  })

  it.for([1, 24, 200])('keeps the narrowings and the names of %i long harms within a valid descriptor', count => {
    const names = Array.from({ length: count }, (_, i) => toHarmName('initialize', `${i}${'x'.repeat(99)}`))
    const harms = names.map(name => ({ ...fees, name, text: 'a long\n\ntext '.repeat(400) }))
    const notes = `${'n'.repeat(3880)}\n\nNarrows: put\n\nChecked: no\n\nSource-Commit: ${'a'.repeat(64)} dirty`
    const draft = acceptHarms(createDraft(notes), harms, names)
    expect(listUpgrades(draft)).toHaveLength(1)
    const recorded = splitAcceptedHarms(splitReleaseNotes(draft.descriptor.notes).text)
    expect(recorded.text).toMatch(/^n+…\n\nNarrows: put$/)
    expect(recorded.harms.map(each => each.name)).toEqual(count > 24 ? [...names.slice(0, 23), 'more'] : names)
  })
})

it('names a harm so that a shell and a list of names keep it whole', () => {
  expect(toHarmName('initialize', "größe, 'neu' $x")).toBe('initialize:größe___neu___x')
})

it.for(['', 'For all.'])(
  'carries the checked harms of each included release into a promotion with the notes %j',
  async notes => {
    const accepted = (...harms: Harm[]) => ({
      notes: acceptHarms(
        createDraft(),
        harms,
        harms.map(each => each.name)
      ).descriptor.notes
    })
    const context = createPlannerContext([firstVersion, beta(1, accepted(fees)), beta(2, accepted(label))])
    const { descriptor } = await draftPromotion(3, { ...releaseSettings, notes, channel: ['stable'] }, context)
    expect(splitAcceptedHarms(descriptor.notes)).toEqual({ text: notes, harms: [{ name: fees.name, text: fees.text }] })
  }
)

describe('calls between members', () => {
  const genesis: VersionSpec = { classes: [{}, { newClass: 'Mail', calls: [{ className: 'Shop', version: 1 }] }] }
  const mailer = peerAt(1, { class: 'Mail' })

  it('are a harm of the release that cuts them off, and a warning in later releases', () => {
    const [cutting, later] = [createLog(genesis, { contract: 'b' }), createLog(genesis, { contract: 'b' }, patch)]
    expect(listCallerHarms(cutting, [mailer])).toMatchObject([{ name: 'calls:Mail' }])
    expect(listCallerWarnings(cutting, [mailer])).toEqual([])
    expect(listCallerHarms(cutting, [peerAt(1)])).toEqual([])
    expect(listCallerHarms(later, [mailer])).toEqual([])
    expect(listCallerWarnings(later, [mailer])).toEqual([containing('These calls fail')])
  })

  it('need a translator if several members run the program', () => {
    const log = createLog({ program: { run: ['shop', '{members}'] } }, { contract: 'b', past: 'direct' })
    expect(listCallerHarms(log, [peerAt(1), peerAt(1)])).toMatchObject([{ name: 'translator:future' }])
    expect(listCallerHarms(log, [peerAt(1)])).toEqual([])
  })
})
