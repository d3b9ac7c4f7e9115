import { adviceOn } from '@instar/core'
import { expect, test } from 'vitest'
import { classUpgrade, versions } from '../../../core/test/descriptors.js'
import { newRequirements } from '../../src/authoring/requirements.js'
import { describeNeeds } from '../../src/install/await-service.js'
import { listGrants, planGrant, planWithdrawal } from '../../src/settings/grants.js'
import { container, releasesWith } from './programs.js'

const releases = releasesWith(container({ hostNetwork: true }), {
  ...container({ hostNetwork: true, devices: { '/dev/gpu': '/dev/dri' } }),
  processes: { 'vpn.eu': container({ capabilities: ['NET_ADMIN'] }), db: container({}) }
})
const values = { 'grant.old.NET_RAW': 'yes', 'grant.web.network': 'yes', 'kept.media': 'yes' }

test('the list has the open requests, and the grants that no release needs', () => {
  expect(listGrants(releases, values)).toMatchObject([
    { process: 'web', permission: 'network', isGranted: true, requestedBy: [1, 2] },
    { process: 'web', permission: '/dev/dri', isGranted: false, requestedBy: [2] },
    { process: 'vpn.eu', permission: 'NET_ADMIN', isGranted: false, requestedBy: [2] },
    { process: 'old', permission: 'NET_RAW', isGranted: true, requestedBy: [] }
  ])
})

test('a grant stores only the named permissions, in the form of Instar 0.4.0', () => {
  expect(planGrant(releases, 'web', ['/dev/dri'])).toEqual({ set: { 'grant.web./dev/dri': 'yes' } })
  expect(planGrant('unchecked', 'new', ['network', 'NET_RAW'])).toEqual({
    set: { 'grant.new.network': 'yes', 'grant.new.NET_RAW': 'yes' }
  })
})

test.each([
  ['wbe network', releases, 'no process wbe: choose from web, vpn.eu, db, or add --in-advance'],
  ['web network /dev/gpu', releases, 'No release requests /dev/gpu for web: choose from network, /dev/dri, or'],
  ['db NET_ADMIN', releases, 'No release requests NET_ADMIN for db: add --in-advance'],
  ['web network', [], 'only for programs'],
  ['web /etc/shadow', 'unchecked', '/etc/shadow is not a permission'],
  ['web eu.network', 'unchecked', 'eu.network is not a permission'],
  ['/dev/dri web', 'unchecked', 'No process can have the name /dev/dri']
] as const)('refuses to grant `%s`', (line, known, message) => {
  const [process, ...permissions] = line.split(' ')
  expect(() => planGrant(known, process!, permissions)).toThrow(message)
})

test('only a stored grant can be withdrawn', () => {
  expect(planWithdrawal(values, 'old', ['NET_RAW'])).toEqual({ unset: ['grant.old.NET_RAW'] })
  expect(() => planWithdrawal(values, 'web', ['network', 'NET_RAW'])).toThrow('has not granted NET_RAW to web')
})

test('the plan and the advice for authors name the commands for grants', () => {
  const log = versions(2, version => ({
    classes: [classUpgrade(version, { program: releases[version - 1]!.program })]
  }))
  expect(newRequirements(log, log[1]!.descriptor)).toContain(
    'a grant that lets web read and write /dev/dri (instar service grant add web /dev/dri)'
  )
  const problem = { code: 'config', version: 2 } as const
  expect(adviceOn(problem, { log, running: 1 }).next).toContain('instar service grant list')
  expect(adviceOn(problem, { log: versions(2), running: 1 }).next).not.toContain('grant')
})

test('an installation names one command for the grants of a process, and another for values', () => {
  expect(describeNeeds(['grant.web.network', 'KEY', 'grant.web.NET_RAW'])).toMatch(
    /needs the values KEY: .*--file <path>`\. It also needs grants: run `sudo instar service grant add web network NET_RAW`\.$/
  )
})
