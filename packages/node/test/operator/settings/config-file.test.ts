import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { ServiceConfigFile } from '../../../src/operator/settings/config-file.js'

it.each(['{"KEY": sesame}', '{"KEY": ["sesame"]}', ''])(
  'refuses the damaged file %j without quoting it',
  async text => {
    const directory = await mkdtemp(join(tmpdir(), 'instar-config-'))
    onTestFinished(() => rm(directory, { recursive: true }))
    await writeFile(join(directory, 'values'), text)
    const error = await ServiceConfigFile.open(join(directory, 'values')).catch((thrown: unknown) => thrown)
    expect(error).toMatchObject({ code: 'BadConfig' })
    expect(inspect(error)).not.toContain('sesame')
  }
)
