// A service whose data does not fit three times on its disk.

import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { expect, onTestFinished, test } from 'vitest'
import { mountLoopDisk } from '../faults/loop-disk.js'
import { needs } from '../fixtures/needs.js'
import { startAsOrdinaryUser } from '../fixtures/ordinary-user.js'
import { AuthorWorkspace, quickReleaseOptions } from '../fixtures/releases.js'
import { sh, startServingPeer, untilRunsVersion } from './shell-image.js'
import { options, pollOptions, serveAfterScript, startStack, writeStack } from './stacks.js'

const fill = 'mkdir photos; for n in 1 2 3 4 5 6 7; do yes $n | head -c 10000000 > photos/$n; done'

test('a container rehearses on an overlay, and its rollback moves only what has changed', options, async () => {
  const stack = (script: string) => ({
    web: { ...serveAfterScript(script), ports: ['80'], volumes: ['./big:/big', './media:/media'] }
  })
  const { author, peer } = await startStack(stack(':'))
  await author.succeed('service volume keep media --yes')
  await sh(peer, `cd /big; ${fill}; echo > /media/log; chown -R app . ; chmod 700 .`)
  const look = () => sh(peer, 'cd /big; stat -c "%n %U %a %h %s" . photos/*')
  const writes = 'grep -q " /big overlay" /proc/mounts || [ -z "$INSTAR_REHEARSAL" ] || exit 1'
  // The real start fails if the rehearsal has deleted the real file. The marker lets the release start a second time.
  writeStack(author, stack(`${writes}; [ -e /big/started ] || rm /media/log || exit 1; touch /big/started`))
  await author.succeed(`release compose.yaml ${quickReleaseOptions}`)
  const [before, inode] = [await look(), await sh(peer, 'stat -c %i /big/photos/2; touch /media/log')]
  await peer.stop()
  expect(existsSync(author.path('peer-1/volumes/big/fingerprints'))).toBe(true)
  await startServingPeer(peer)
  writeStack(
    author,
    stack(`${writes}; su app -c 'echo >> /big/photos/1; rm -f /big/photos/3' || exit 1; touch /media/log`)
  )
  await author.succeed('release compose.yaml --yes --stable 1h --no-wait --drops big/photos')
  await untilRunsVersion(peer, 3)
  expect(await sh(peer, 'stat -c %s /big/photos/1')).toBe('10000001')
  await peer.control.rollBack(3)
  await untilRunsVersion(peer, 2)
  expect([await look(), await sh(peer, 'stat -c %i /big/photos/2')]).toEqual([before, inode])
  const aside = async () => (await peer.status()).setAside?.find(each => each.path.includes('/big/'))?.path
  await expect.poll(aside, pollOptions).toBeDefined()
  const names = async (n: number) => statSync(`${await aside()}/photos/${n}`).nlink
  expect([await names(1), await names(2)]).toEqual([1, 2])
})

test('a failure on an overlay counts only on a plain copy', { ...options, ...needs('loop devices') }, async () => {
  const author = await AuthorWorkspace.with({ 'app/step.cjs': '' })
  const disk = await mountLoopDisk(author.path('image'), author.path('disk'), 400)
  onTestFinished(() => disk.unmount())
  const onDisk = (script: string) => execFileSync('sh', ['-ec', script], { cwd: author.path('disk'), encoding: 'utf8' })
  onDisk(`mkdir data; cd data; ${fill}; fallocate -l 140M ../ballast`)
  await author.succeed('network create --no-passphrase --adopt disk/data --program app --endpoint none -- sleep 600')
  const peer = author.network.addPeer('first')
  await startAsOrdinaryUser(peer)
  const release = async (code: string, more = '') => {
    writeFileSync(author.path('app/step.cjs'), `const fs = require('fs'); process.chdir(process.argv[2]); ${code}`)
    await author.succeed(`release app ${quickReleaseOptions} --on-upgrade {node}\tstep.cjs\t{data} ${more}`.trim())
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
