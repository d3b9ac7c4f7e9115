import { expect, test } from 'vitest'
import { describeClassUpgrade, encodeDescriptor, parseDescriptor, type ClassUpgrade } from '../src/index.js'
import { classUpgrade, createVersionLog, descriptor, twinUpgrade } from './descriptors.js'

const loses = 'the colours that version 2 gave'

function read(upgrade: ClassUpgrade): string {
  const parsed = parseDescriptor(encodeDescriptor(descriptor(createVersionLog(1), { classes: [upgrade] })))
  return parsed.verdict === 'accept' ? 'accept' : parsed.detail
}

test('a reverse transform must declare what it loses, and other rollback modes must not (R22)', () => {
  expect(read(classUpgrade(2, { back: 'transform', loses }))).toBe('accept')
  expect(read(classUpgrade(2, { back: 'transform' }))).toContain('must say what that loses')
  expect(read(classUpgrade(2, { back: 'copy', loses }))).toContain('does not roll back by a transform')
  expect(read(classUpgrade(2, { back: 'transform', loses: '' }))).toContain('loses')
  expect(read(twinUpgrade(2, { back: 'transform', loses }))).toContain('it rolls back exactly or not at all')
})

test('only twins and compatible upgrades without a transform can roll back exactly (R22)', () => {
  const patch = { compatible: true, future: undefined, past: undefined, transform: 'none', back: 'exact' } as const
  expect(read(twinUpgrade(2))).toBe('accept')
  expect(read(classUpgrade(2, patch))).toBe('accept')
  expect(read(classUpgrade(2, { ...patch, transform: 'whole' }))).toContain('cannot roll back exactly')
  expect(read(classUpgrade(2, { ...patch, compatible: false }))).toContain('cannot roll back exactly')
  expect(read(classUpgrade(2, { ...patch, oldClass: undefined }))).toContain('cannot roll back exactly')
})

test('signers and planners see what rolling back loses', () => {
  const words = (upgrade: ClassUpgrade): string =>
    describeClassUpgrade(upgrade, { old: 'version 1', new: 'version 2' }).back
  expect(words(classUpgrade(2, { back: 'transform', loses: `${loses}.` }))).toMatch(
    /it LOSES the colours that version 2 gave;/
  )
  expect(words(classUpgrade(2, { back: 'copy' }))).toContain('SET ASIDE')
})
