import { chmod, mkdtemp, readdir, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { isValidSignature } from '../src/metadata/public-key.js'
import { createKeyPair, createKeystore, loadKeystore, openSigningLedger, type LedgerEntry } from '../src/internal.js'

let directory: string
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-signer-'))
})
afterEach(() => rm(directory, { recursive: true, force: true }))

describe('a keystore', () => {
  it('is a private directory with private files, and can be read again', async () => {
    const path = join(directory, 'keys')
    const made = await createKeystore(path, 'unencrypted', { targets: 2, root: 1, halt: 0 })
    expect((await stat(path)).mode & 0o777).toBe(0o700)
    for (const file of await readdir(path)) expect((await stat(join(path, file))).mode & 0o777).toBe(0o600)
    const loaded = await loadKeystore(path)
    expect(loaded.keysFor('targets').map(each => each.key)).toEqual(made.keysFor('targets').map(each => each.key))
    expect(loaded.keys.map(each => each.role).sort()).toEqual([
      'admission',
      'root',
      'snapshot',
      'targets',
      'targets',
      'timestamp'
    ])
    const [pair] = loaded.keysFor('root')
    const sig = Buffer.from(await pair!.sign(Buffer.from('x'))).toString('hex')
    expect(isValidSignature(made.keysFor('root')[0]!.key, Buffer.from('x'), sig)).toBe(true)
  })

  it.each([0o640, 0o604, 0o622])('is refused if a key file has mode %o', async mode => {
    const { keys } = await createKeystore(directory, 'unencrypted')
    await chmod(keys[0]!.file, mode)
    await expect(loadKeystore(directory)).rejects.toMatchObject({ code: 'KeyUnsafe' })
  })

  it('is refused if other users can access the directory', async () => {
    await createKeystore(directory, 'unencrypted')
    await chmod(directory, 0o755)
    await expect(loadKeystore(directory)).rejects.toMatchObject({ code: 'KeyUnsafe' })
    await rm(join(directory), { recursive: true })
  })

  it('never replaces keys', async () => {
    await createKeystore(directory, 'unencrypted')
    await expect(createKeystore(directory, 'unencrypted')).rejects.toMatchObject({ code: 'BadInput' })
  })

  it('names a damaged file without quoting its content', async () => {
    const { keys } = await createKeystore(directory, 'unencrypted')
    const { file } = keys[0]!
    const text = await readFile(file, 'utf8')
    const secret = /MC4C[A-Za-z0-9+/=]+/.exec(text)![0]
    for (const damaged of [
      text.slice(0, -9),
      text.replace('"keyId": "', '"keyId": "0').replace(/.",\n {2}"public/, '",\n  "public'),
      '{}'
    ]) {
      await writeFile(file, damaged)
      const error: unknown = await loadKeystore(directory).catch((thrown: unknown) => thrown)
      expect(error).toMatchObject({ code: 'BadInput' })
      expect(inspect(error)).toContain(file)
      expect(inspect(error)).not.toContain(secret)
    }
  })

  it('is reported if it does not exist', async () => {
    await expect(loadKeystore(join(directory, 'none'))).rejects.toMatchObject({ code: 'KeyNotFound' })
    await expect(loadKeystore(directory)).rejects.toMatchObject({ code: 'KeyNotFound' })
  })

  it('does not reveal private keys when key pairs are printed', () => {
    const pair = createKeyPair()
    const secret = pair.exportPrivate().split('\n')[1]!
    expect(JSON.stringify(pair) + inspect(pair, { depth: 9, showHidden: true })).not.toContain(secret)
  })
})

describe('a ledger', () => {
  const entry = (over: Partial<LedgerEntry> = {}): LedgerEntry => ({
    network: 'n',
    keyId: 'k',
    kind: 'upgrade',
    number: 2,
    hash: 'a',
    atMs: 0,
    ...over
  })

  it('refuses a second document with the same number, even after a restart', async () => {
    const file = join(directory, 'ledger')
    await openSigningLedger(file).record([entry()])
    await openSigningLedger(file).record([entry({ atMs: 5 })])
    await expect(openSigningLedger(file).record([entry({ hash: 'b' })])).rejects.toMatchObject({
      code: 'ProposalConflict'
    })
    await openSigningLedger(file).record([entry({ hash: 'b', number: 3 }), entry({ hash: 'b', kind: 'targets' })])
    await openSigningLedger(file).record([entry({ hash: 'b', keyId: 'other' }), entry({ hash: 'b', network: 'other' })])
    expect((await readFile(file, 'utf8')).split('\n')).toHaveLength(6)
    expect((await stat(file)).mode & 0o777).toBe(0o600)
  })

  it('accepts another document for a version after the first one was discarded, and then refuses the first one', async () => {
    const ledger = openSigningLedger(join(directory, 'ledger'))
    const signed = (hash: string) => [entry({ kind: 'targets', number: 5, hash, adds: 2 }), entry({ hash })]
    await ledger.record(signed('a'))
    await ledger.record([entry({ kind: 'targets', number: 6, hash: 'renewed' })])
    await ledger.discard('n', 2, 7)
    expect(await ledger.listSignedUpgrades('n', 2)).toMatchObject({ signed: [], discarded: [{ hash: 'a' }] })
    await ledger.record(signed('b'))
    await expect(ledger.record(signed('a'))).rejects.toMatchObject({
      code: 'ProposalConflict',
      message: expect.stringMatching(/another version 2 .*instar proposal discard/) as string
    })
    await expect(ledger.record([entry({ kind: 'targets', number: 6 })])).rejects.toThrow(/Use the next number/)
    await ledger.discard('n', 2, 8)
    await ledger.record(signed('a'))
    expect(await ledger.listSignedUpgrades('n', 2)).toMatchObject({
      signed: [{ hash: 'a' }],
      discarded: [{ hash: 'b' }]
    })
  })

  it('records either all entries or none', async () => {
    const file = join(directory, 'ledger')
    await openSigningLedger(file).record([entry()])
    await expect(openSigningLedger(file).record([entry({ number: 3 }), entry({ hash: 'b' })])).rejects.toMatchObject({
      code: 'ProposalConflict'
    })
    await openSigningLedger(file).record([entry({ number: 3, hash: 'c' })])
  })

  it('drops a last line that a crash cut off, and refuses any other damaged line', async () => {
    const file = join(directory, 'ledger')
    await openSigningLedger(file).record([entry()])
    await writeFile(file, '{"format":1,"netw', { flag: 'a' })
    await openSigningLedger(file).record([entry({ number: 3 })])
    await expect(openSigningLedger(file).record([entry({ hash: 'b' })])).rejects.toMatchObject({
      code: 'ProposalConflict'
    })
    const text = await readFile(file, 'utf8')
    await writeFile(file, text.replace('"format"', '"fromat"'))
    await expect(openSigningLedger(file).record([entry()])).rejects.toMatchObject({
      code: 'BadInput',
      detail: { line: 1 }
    })
  })

  it('accepts one of several entries that tools write for one number at the same time', async () => {
    const file = join(directory, 'ledger')
    const results = await Promise.allSettled(
      ['a', 'b', 'c'].map(hash => openSigningLedger(file).record([entry({ hash })]))
    )
    expect(results.filter(each => each.status === 'fulfilled')).toHaveLength(1)
  })
})
