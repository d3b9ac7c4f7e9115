import { mkdtemp, open, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished, vi } from 'vitest'
import { AppendOnlyFile } from '../src/append-only-file.js'

it('continues after disk errors, but never behind the bytes of a failed write', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'instar-append-'))
  const [path, file] = [join(folder, 'log'), new AppendOnlyFile('The log')]
  onTestFinished(() => file.close().then(() => rm(folder, { recursive: true })))
  const handle = await open(path, 'a')
  await file.switchTo(path, handle, 0)
  const append = (text: string) => file.enqueue(() => file.append(Buffer.from(text)))
  await append('a')

  const error = Object.assign(new Error('i/o error'), { code: 'EIO' })
  const faults = (['datasync', 'truncate'] as const).map(call => vi.spyOn(handle, call).mockRejectedValue(error))
  for (const text of ['b', 'c']) await expect(append(text)).rejects.toThrow(path)
  expect(await readFile(path, 'utf8')).toBe('ab')

  for (const fault of faults) fault.mockRestore()
  await append('d')
  expect(await readFile(path, 'utf8')).toBe('ad')
})
