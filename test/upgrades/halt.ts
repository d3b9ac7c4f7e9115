// The set-up and the steps that the tests of halts share.

import { join } from 'node:path'
import type { LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import { network } from '../fixtures/network.js'
import { runInstarOrThrow } from '../fixtures/two-futures.js'

export const isVersionInPhase = (version: number, phase: string) => (status: PeerStatus) =>
  status.versions.some(each => each.version === version && each.phase === phase)

export const publishHaltOrResume = (
  word: 'halt' | 'resume',
  via: LocalPeer,
  more: readonly string[] = [],
  keys = network.keysDirectory
) =>
  runInstarOrThrow([
    ...[word, '2', '--reason', 'it loses colours', '--yes', '--keys', keys],
    ...['--data', via.dataDirectory, '-o', join(network.directory, `${word}.json`), '--wait', '0s', ...more]
  ])
