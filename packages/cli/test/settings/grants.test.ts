import { buildProblemAdvice } from '@instar/core'
import { expect, test } from 'vitest'
import { classUpgrade, createVersionLog } from '../../../formats/test/descriptors.js'
import { describeMissingConfig } from '../../src/install/await-service.js'
import { listGrants, planGrant, planGrantWithdrawal } from '../../src/settings/grants.js'
import { container, createProgramReleases } from './programs.js'

const releases = createProgramReleases(container({ hostNetwork: true }), {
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
  expect(planGrantWithdrawal(values, 'old', ['NET_RAW'])).toEqual({ unset: ['grant.old.NET_RAW'] })
  expect(() => planGrantWithdrawal(values, 'web', ['network', 'NET_RAW'])).toThrow('has not granted NET_RAW to web')
})

test('the advice for authors names the commands for grants', () => {
  const log = createVersionLog(2, version => ({
    classes: [classUpgrade(version, { program: releases[version - 1]!.program })]
  }))
  const problem = { code: 'config', version: 2 } as const
  expect(buildProblemAdvice(problem, { log, running: 1 }).next).toContain('instar service grant list')
  expect(buildProblemAdvice(problem, { log: createVersionLog(2), running: 1 }).next).not.toContain('grant')
})

test('an installation names one command for the grants of a process, and another for values', () => {
  expect(describeMissingConfig(['grant.web.network', 'KEY', 'grant.web.NET_RAW'])).toMatch(
    /needs the values KEY: .*--file <path>`\. It also needs grants: run `sudo instar service grant add web network NET_RAW`\.$/
  )
})
