// A service whose data does not fit three times on its disk.

import { existsSync, statSync } from 'node:fs'
import { expect, test } from 'vitest'
import { quickly } from '../fixtures/releases.js'
import { runs, serve, sh } from './shell-image.js'
import { after, options, patience, startStack, writeStack } from './stacks.js'
import { fill } from './large-data.js'

test('a container rehearses on an overlay, and its rollback moves only what has changed', options, async () => {
  const stack = (script: string) => ({
    web: { ...after(script), ports: ['80'], volumes: ['./big:/big', './media:/media'] }
  })
  const { author, peer } = await startStack(stack(':'))
  await author.succeed('service volume keep media --yes')
  await sh(peer, `cd /big; ${fill}; echo > /media/log; chown -R app . ; chmod 700 .`)
  const look = () => sh(peer, 'cd /big; stat -c "%n %U %a %h %s" . photos/*')
  const writes = 'grep -q " /big overlay" /proc/mounts || [ -z "$INSTAR_REHEARSAL" ] || exit 1'
  writeStack(author, stack(`${writes}; rm /media/log || exit 1`))
  await author.succeed(`release compose.yaml ${quickly}`)
  const [before, inode] = [await look(), await sh(peer, 'stat -c %i /big/photos/2; touch /media/log')]
  await peer.stop()
  expect(existsSync(author.path('peer-1/volumes/big/fingerprints'))).toBe(true)
  await serve(peer)
  writeStack(
    author,
    stack(`${writes}; su app -c 'echo >> /big/photos/1; rm /big/photos/3' || exit 1; touch /media/log`)
  )
  await author.succeed('release compose.yaml --yes --stable 1h --no-wait')
  await runs(peer, 3)
  expect(await sh(peer, 'stat -c %s /big/photos/1')).toBe('10000001')
  await peer.control.rollBack(3)
  await runs(peer, 2)
  expect([await look(), await sh(peer, 'stat -c %i /big/photos/2')]).toEqual([before, inode])
  const aside = async () => (await peer.status()).setAside?.find(each => each.path.includes('/big/'))?.path
  await expect.poll(aside, patience).toBeDefined()
  const names = async (n: number) => statSync(`${await aside()}/photos/${n}`).nlink
  expect([await names(1), await names(2)]).toEqual([1, 2])
})
