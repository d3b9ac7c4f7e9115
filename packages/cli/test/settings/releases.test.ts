import type { Descriptor } from '@instar/formats'
import { expect, test } from 'vitest'
import { classUpgrade, createVersionLog } from '../../../formats/test/descriptors.js'
import { selectProgramReleases } from '../../src/settings/releases.js'
import { program } from './programs.js'

/** Three versions of a program, each of which renames its class. */
const logWith = (third: Partial<Descriptor> = {}) =>
  createVersionLog(3, version => ({
    classes: [classUpgrade(version, { program: program() })],
    ...(version === 3 && third)
  }))
const repair = { supersedes: [2], classes: [classUpgrade(3, { from: 1, oldClass: 'Counter1', program: program() })] }

test.each([
  ['the running version and later ones', logWith(), { running: 2 }, [2, 3]],
  ['the version to which a trial would roll back', logWith(), { running: 3, floor: 2 }, [2, 3]],
  ['all versions before the first start', logWith(), { className: undefined }, [1, 2, 3]],
  ['no superseded version', logWith(repair), { running: 1 }, [1, 3]],
  ['no version that leaves the program unchanged', logWith({ classes: [] }), { running: 2 }, [2]],
  ['no version of another channel', logWith({ channels: { beta: 2 } }), { running: 2 }, [2]],
  ["the versions of the peer's channel", logWith({ channels: { beta: 2 } }), { running: 2, channel: 'beta' }, [2, 3]],
  ['nothing at a peer without a service', logWith(), { className: 'none', running: 1 }, []],
  ['nothing at the peer of a class', createVersionLog(2), { running: 1 }, []],
  ['nothing while no version is trusted', [], { running: 1 }, []]
])('settings apply to %s', (_title, log, position, expected) => {
  expect(selectProgramReleases(log, { className: 'Counter1', ...position }).map(each => each.version)).toEqual(expected)
})
