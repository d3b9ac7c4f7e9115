import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { expect, onTestFinished, test } from 'vitest'
import { mountLoopDisk } from '../faults/loop-disk.js'
import { needs } from '../fixtures/needs.js'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { Author, quickly } from '../fixtures/releases.js'
import { options } from './stacks.js'
import { fill } from './large-data.js'

test('a failure on an overlay counts only on a plain copy', { ...options, ...needs('loop devices') }, async () => {
  const author = await Author.with({ 'app/step.cjs': '' })
  const disk = await mountLoopDisk(author.path('image'), author.path('disk'), 400)
  onTestFinished(() => disk.unmount())
  const onDisk = (script: string) => execFileSync('sh', ['-ec', script], { cwd: author.path('disk'), encoding: 'utf8' })
  onDisk(`mkdir data; cd data; ${fill}; fallocate -l 140M ../ballast`)
  await author.succeed('network create --no-passphrase --adopt disk/data --program app --endpoint none -- sleep 600')
  const peer = author.network.addPeer('first')
  await startAsOrdinaryUser(peer)
  const release = async (code: string, more = '') => {
    writeFileSync(author.path('app/step.cjs'), `const fs = require('fs'); process.chdir(process.argv[2]); ${code}`)
    await author.succeed(`release app ${quickly} --on-upgrade {node}\tstep.cjs\t{data} ${more}`.trim())
  }
  const says = (words: string) =>
    peer.until(`says "${words}"`, ({ versions }) => versions.at(-1)?.reason?.includes(words) === true)
  for (const n of [2, 3]) await release(`fs.appendFileSync('log', fs.readdirSync('photos').length + ' ${n},')`)
  expect(readFileSync(author.path('disk/data/log'), 'utf8')).toBe('7 2,7 3,')
  expect(await author.succeed('log')).not.toContain('plain copy')

  await release(`fs.renameSync('photos', 'library')`, '--no-wait')
  await says('no room for a plain copy')
  onDisk('rm ballast')
  await author.succeed('peer rehearse')
  await peer.until('commits', ({ floor }) => floor === 4)

  await release(`for (;;) fs.appendFileSync('log', Buffer.alloc(100_000, 1), { flush: true })`, '--no-wait')
  await says('reserved for the running service')
  expect(onDisk('ls data; cat data/log')).toBe('library\nlog\n7 2,7 3,')
})
