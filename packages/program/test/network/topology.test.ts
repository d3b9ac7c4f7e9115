import type { ContainerDeclaration, ProgramPlan } from '@instar/formats'
import { expect, it } from 'vitest'
import { isInternalContainer, listHostNames, planBridges, resolveProcessAddress } from '../../src/network/topology.js'
import { minimalImage, minimalProgram } from '../jobs.js'

const service = (container: ContainerDeclaration) => ({
  bundle: 'own',
  run: ['serve'],
  image: { ...minimalImage, container }
})
const program: ProgramPlan = {
  ...minimalProgram,
  ...service({ networks: { default: ['site'], back: ['api'] } }),
  name: 'web',
  processes: {
    db: { ...service({ networks: { back: [] }, internal: true }), aliases: ['postgres'] },
    exporter: service({ networkOf: 'db' }),
    proxy: service({})
  }
}

it('gives each network a bridge', () => {
  expect(planBridges(program, ['web', 'db', 'proxy'])).toEqual([
    { address: '172.29.254.130', bridges: [0, 1] },
    { address: '172.29.254.131', bridges: [1] },
    { address: '172.29.254.133', bridges: [0] }
  ])
})

it.each([
  ['web', 'web site api db postgres exporter proxy'],
  ['db', 'web api db postgres exporter'],
  ['exporter', 'web api db postgres exporter'],
  ['proxy', 'web site proxy']
])('%s resolves only the names in its own networks', (viewer, names) => {
  expect(listHostNames(program, viewer).map(([, name]) => name)).toEqual(names.split(' '))
})

it('a container that shares an internal network has no way out either', () => {
  const internal = ['web', 'db', 'exporter', 'proxy'].filter(name =>
    isInternalContainer(program, resolveProcessAddress(program, name))
  )
  expect(internal).toEqual(['db', 'exporter'])
})

it('processes that are no containers find each other on loopback', () => {
  const names = listHostNames({ ...minimalProgram, processes: { worker: { run: ['work'] } } })
  expect(names.join(' ')).toBe('127.0.0.1,main 127.0.0.1,worker')
})
