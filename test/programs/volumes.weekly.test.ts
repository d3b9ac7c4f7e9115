import { readdirSync, rmSync, writeFileSync } from 'node:fs'
import { expect, onTestFinished, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace, fetchJson, quickReleaseOptions } from '../fixtures/releases.js'
import { mountSmallDisk } from '../fixtures/small-disk.js'
import { releases } from './volumes.js'

const timeout = 240_000

test(
  'a peer whose disk is smaller than the data upgrades and rolls back',
  { ...needs('root', 'bubblewrap'), timeout },
  async () => {
    const author = await AuthorWorkspace.with(releases)
    const disk = await mountSmallDisk(author.path('peer-1'), 24)
    onTestFinished(() => disk.unmount())
    // The snapshots of a mount point lie inside it.
    const dataDisk = await mountSmallDisk(author.path('data'), 512)
    onTestFinished(() => dataDisk.unmount())
    writeFileSync(author.path('data/large'), Buffer.alloc(32 * 1024 * 1024, 1))
    const [peer] = await author.start('--program one --adopt data -- {node} main.mjs {port} {data}', 1)
    onTestFinished(() => peer.stop())
    await peer.until('serves', ({ served }) => served !== undefined)
    expect(await fetchJson(peer, '/a')).toBe('one a')
    await author.succeed(`release two ${quickReleaseOptions} --back none --irreversible`)

    await author.succeed('release three --yes --stable 1h --no-wait')
    await peer.until('tries version 3', ({ running }) => running.version === 3)
    expect(await fetchJson(peer, '/b')).toBe('three ab')
    rmSync(author.path('data/large'))
    await peer.control.rollBack(3)
    await peer.until('has rolled back', ({ running }) => running.version === 2)
    expect(await fetchJson(peer, '/')).toBe('two a')
    expect(readdirSync(author.path('data'))).toEqual(['.instar-peer', '.instar-snapshots', 'large', 'text'])
  }
)
