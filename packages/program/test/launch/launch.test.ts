import { expect, it } from 'vitest'
import type { ProgramJob } from '../../src/launch/environment.js'
import { assertLaunchable } from '../../src/launch/launch.js'
import { createJob, createTree, minimalImage } from '../jobs.js'

it.for([
  ['network', { hostNetwork: true }],
  ['NET_ADMIN', { capabilities: ['NET_ADMIN'] }],
  ['/dev/dri', { devices: { '/dev/dri': '/dev/dri' } }]
] as const)('a container that requests %s does not start without that grant', async ([permission, container]) => {
  const job = createJob(createTree(), { name: 'web', image: { ...minimalImage, container } } as never)
  const values = { [`grant.other.${permission}`]: 'yes' }
  await expect(assertLaunchable({ ...job, values } as unknown as ProgramJob)).rejects.toMatchObject({
    code: 'ConfigNeeded',
    message: expect.stringContaining(`instar service grant add web ${permission}`) as string
  })
})
