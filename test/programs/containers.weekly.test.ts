import { execFileSync } from 'node:child_process'
import { shiftOwnerIds } from '@instar/program/internal'
import { expect, test } from 'vitest'
import { findDescendantPid } from '../fixtures/processes.js'
import { sh, startServingPeer, untilRunsVersion } from './shell-image.js'
import { createStackWorkspace, options, pollOptions, serveAfterScript, writeStack } from './stacks.js'

test("Docker's volumes keep their owners through adoption, a rollback, a backup and the way out", options, async () => {
  const stack = { web: { ports: ['80'], volumes: ['./db:/db', './data:/data', './inner:/inner'] } }
  const author = await createStackWorkspace(stack)
  const outside = (script: string) =>
    execFileSync('sh', ['-ec', script], { cwd: author.path('.'), encoding: 'utf8' }).trim()
  const fill =
    'touch closed run nobody; ln -s run link; chown -h 999:7 . run link; chown 65534 nobody; chmod 0 closed; chmod 4750 run; chmod 700 .'
  const look = (...folders: string[]) =>
    `for each in ${folders.join(' ')}; do (cd $each; echo $(stat -c %n:%u:%g:%a . *)); done | uniq`
  const owners = outside(`for each in db data; do (mkdir $each; cd $each; ${fill}); done; ${look('db')}`)
  const ids = { own: 65_534, first: 200_000 }
  const shift = async (way: 'in' | 'out') => {
    outside('ln db/closed data/shared')
    for (const names of [['db', 'data'], ['db']])
      await shiftOwnerIds(
        names.map(name => author.path(name)),
        way,
        [ids, ids]
      )
    outside('rm data/shared')
  }
  const create = 'network create --no-passphrase --keys keys --program compose.yaml --adopt db=db --adopt data=data'
  await expect(author.succeedAsOrdinaryUser(create)).rejects.toThrow('sudo instar service shift-ids in nobody /')
  outside('chown --from=65534:65534 0:0 db/* data/*')
  await shift('in')
  await author.succeedAsOrdinaryUser(create)
  const peer = author.network.addPeer('first')
  await startServingPeer(peer)
  const inside = () => sh(peer, look('/db', '/data', '/inner', '/root'))
  const spoil = () => sh(peer, 'for each in /db /data /inner /root; do touch $each/new; chown -R 5 $each; done')
  await sh(peer, `mkdir /root; for each in /inner /root; do cd $each; ${fill}; done`)
  expect(await inside()).toBe(owners)

  // The peer starts its helper again. The new release needs the owners in its rehearsal too.
  process.kill((await findDescendantPid(peer.pid!, `${process.execPath} /`))!, 'SIGKILL')
  writeStack(author, {
    web: { ...stack.web, ...serveAfterScript('[ "$(stat -c %u /db /data /inner | uniq)" = 999 ] || exit 1') }
  })
  await author.succeed('release compose.yaml --yes --stable 1h --no-wait')
  await untilRunsVersion(peer, 2)
  await spoil()
  await peer.control.rollBack(2)
  await untilRunsVersion(peer, 1)
  expect(await inside()).toBe(owners)
  await expect.poll(() => author.succeed('peer gc'), pollOptions).not.toContain('EACCES')

  // This name is not valid UTF-8.
  await sh(peer, `cd /db; touch .$(printf '\\344'); chown 33 .$(printf '\\344')`)
  await author.succeedAsOrdinaryUser('peer backup backup.tar.gz')
  expect(outside('tar -xOf backup.tar.gz owners.jsonl')).toContain('"/run",999,7,')
  await spoil()
  await peer.stop()
  await author.succeedAsOrdinaryUser('peer restore backup.tar.gz --yes')
  await startServingPeer(peer)
  expect(await inside()).toBe(owners)
  expect(await sh(peer, `stat -c %u /db/.$(printf '\\344')`)).toBe('33')
  await peer.stop()
  await shift('out')
  expect(outside(look('db', 'data'))).toBe(owners)
})
