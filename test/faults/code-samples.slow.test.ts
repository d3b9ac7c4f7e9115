// One case of each fault of a new version's code, and one halt. The long tests in this folder try all cases.

import { describe, it } from 'vitest'
import { cell, crashTwice, useStage } from './hosts.js'
import { describeBadTransform } from './misbehaving.js'
import { begin, stage, upgrade, useNotes } from './programs.js'
import { haltIn, useRepairedLedger } from './stops.js'

describeBadTransform('ledger/v2-twin-misbehaves', 'beside calls', ['exits'])

describe('version 2,', () => {
  useRepairedLedger()

  it('halted while it is transforming', () => haltIn('transforming'))
})

describe('version 2, on trial,', () => {
  const suite = useStage('trial', 'trial and rollback')

  it('rolls back by itself if it loops twice', () =>
    crashTwice(suite, cell('loops in object', /^rolledBack$/, /event loop was blocked/)))
})

describe('the notes service in Node', () => {
  useNotes('Node')

  it('loses nothing if the migration fails after it has changed the data', async () => {
    await stage.inject('migrate2', '"$@"; struck; exit 1')
    await begin()
    await upgrade(stage.struck)
  })
})
