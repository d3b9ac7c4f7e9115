import { describe, expect, it } from 'vitest'
import {
  describeClassUpgrade,
  describeRollbackLoss,
  describeUpgradeLosses,
  mayRollbackLoseWrites,
  type ClassUpgrade
} from '../src/index.js'
import { asExtension, asPatch, classUpgrade, twinUpgrade } from './descriptors.js'

const names = { old: 'version 1', new: 'version 2' }
const reversed = (loses: string) => classUpgrade(2, { back: 'transform', loses })
const program = { files: {}, run: ['shop'], config: [] }

describe('a rollback', () => {
  it.each<[string, ClassUpgrade]>([
    ['a rename', reversed('nothing')],
    ['a hand-written reverse transform that loses nothing', reversed('Nothing.')],
    ['a removed field', reversed('colour in tasks (already lost in the upgrade)')],
    ['a patch', classUpgrade(2, { ...asPatch, back: 'exact' })],
    ['a new method', classUpgrade(2, { ...asExtension, adds: 'the method search', back: 'exact' })]
  ])('of %s reports no loss', (_, upgrade) => {
    expect(describeRollbackLoss(upgrade, names)).toBeUndefined()
    expect(mayRollbackLoseWrites(upgrade)).toBe(false)
    expect(describeClassUpgrade(upgrade, names).back).not.toContain('LOSE')
  })

  it.each<[string, ClassUpgrade]>([
    ['loses the field tags of the stored tasks.', reversed('tags in tasks (the original entries are set aside)')],
    [
      'may lose details of the stored tasks that version 1 cannot store.',
      reversed('any detail of tasks that `down` drops (the original entries are set aside)')
    ],
    ['loses the colours of new elements.', reversed('the colours of new elements.')],
    ['loses any data that only version 2 can store.', twinUpgrade(2, { back: 'exact' })],
    ['restores the data from before the upgrade, and loses all newer writes.', classUpgrade(2, { back: 'copy' })]
  ])('%s', (words, upgrade) => {
    expect(describeRollbackLoss(upgrade, names)).toContain(`A rollback ${words}`)
    expect(mayRollbackLoseWrites(upgrade)).toBe(true)
  })

  it('of a program may fall back to its snapshot, and names the folders that the snapshot lacks', () => {
    const exact = classUpgrade(2, { ...asPatch, back: 'exact', program })
    expect(describeRollbackLoss(exact, names)).toContain('may lose the writes since the upgrade')
    const volumes = { media: { kind: 'folder', kept: true } } as const
    expect(describeRollbackLoss({ ...exact, back: 'copy', program: { ...program, volumes } }, names)).toContain(
      'NOT the kept folder media'
    )
  })
})

it('a removed field and declared drops are losses of the upgrade itself', () => {
  const loses = 'tags in tasks (the original entries are set aside); colour in tasks (already lost in the upgrade)'
  expect(describeUpgradeLosses({ loses, drops: ['drafts'] })).toEqual([
    'The upgrade deletes the field colour of the stored tasks, and a rollback may not restore it.',
    'The upgrade deletes data in drafts: peers accept any loss there.'
  ])
  expect(describeUpgradeLosses({ loses: 'the colours' })).toEqual([])
})
