import { existsSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { isValidSignature, signatureSchemes } from '../src/metadata/public-key.js'
import {
  addKeysToKeystore,
  createKeyPair,
  loadKeystore,
  type KeyPair,
  type SignatureScheme,
  type Signer
} from '../src/internal.js'

let directory: string
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-command-'))
})
afterEach(async () => {
  vi.unstubAllEnvs()
  vi.useRealTimers()
  await rm(directory, { recursive: true, force: true })
})

const bytes = Buffer.from('what is signed')

/** Creates a signing program and a keystore that uses it. `script` is the part of the program that writes the signature. */
async function keyOfProgram(
  script: string,
  { scheme = 'ed25519', timeoutMs }: { scheme?: SignatureScheme; timeoutMs?: number } = {}
): Promise<{ readonly pair: KeyPair; readonly signer: Signer }> {
  const pair = createKeyPair(scheme)
  await writeFile(join(directory, 'held.pem'), pair.exportPrivate(), { mode: 0o600 })
  await writeFile(
    join(directory, 'program.mjs'),
    `import { sign } from 'node:crypto'
    import { readFileSync } from 'node:fs'
    const digest = ${scheme === 'ed25519' ? 'null' : "'sha256'"}
    const signature = () => sign(digest, readFileSync(0), readFileSync('held.pem', 'utf8'))
    ${script}`
  )
  const command = [process.execPath, './program.mjs', 'an argument; rm -rf $HOME']
  const times = timeoutMs === undefined ? {} : { timeoutMs }
  await addKeysToKeystore(directory, [{ role: 'targets', key: pair.key, command, ...times }], 'unencrypted')
  return { pair, signer: (await loadKeystore(directory)).keysFor('targets')[0]! }
}

const refused = (sentence: string) => ({ code: 'SignerFailed', message: expect.stringContaining(sentence) as string })

describe('a signing command', () => {
  it.each([
    ['bytes', '(signature())'],
    ['hexadecimal', "(signature().toString('hex') + '\\n')"],
    ['base64', "(signature().toString('base64') + '\\n')"]
  ])('may write the signature as %s', async (_, written) => {
    const { pair, signer } = await keyOfProgram(`process.stdout.write${written}`)
    expect(signer.key).toEqual(pair.key)
    expect(await signer.sign(bytes)).toEqual(await pair.sign(bytes))
  })

  it.each(signatureSchemes)('signs with %s', async scheme => {
    const { signer } = await keyOfProgram('process.stdout.write(signature())', { scheme })
    expect(isValidSignature(signer.key, bytes, Buffer.from(await signer.sign(bytes)).toString('hex'))).toBe(true)
  })

  it('gets the role, the key id and unchanged arguments, but not the passphrase of other keys', async () => {
    vi.stubEnv('INSTAR_PASSPHRASE', 'of other keys')
    const { pair, signer } = await keyOfProgram(`
      console.error(JSON.stringify([process.argv[2], process.env.INSTAR_ROLE, process.env.INSTAR_KEY_ID, process.env.INSTAR_PASSPHRASE ?? 'none']))
      process.exit(3)`)
    const given = ['an argument; rm -rf $HOME', 'targets', pair.key.keyId, 'none']
    await expect(signer.sign(bytes)).rejects.toMatchObject(refused(`failed with code 3: ${JSON.stringify(given)}`))
  })

  it.each([
    ['another signature', "sign(null, Buffer.from('other bytes'), readFileSync('held.pem', 'utf8'))"],
    ['nothing', "''"],
    ['text that is not a signature', "'touch the token\\n'"]
  ])('is refused if it writes %s', async (_, what) => {
    const { signer } = await keyOfProgram(`process.stdout.write(${what})`)
    await expect(signer.sign(bytes)).rejects.toMatchObject(refused('not a signature by key'))
  })

  it('is ended at its timeout if its output never ends', async () => {
    const { signer } = await keyOfProgram(
      `const more = () => { while (process.stdout.write('x'.repeat(65536))); process.stdout.once('drain', more) }
      more()`,
      { timeoutMs: 1000 }
    )
    await expect(signer.sign(bytes)).rejects.toMatchObject(refused('did not respond within 1000 ms'))
  })

  it('has its pipes closed at its timeout, even if a process that it started keeps them open', async () => {
    // The helper writes until its pipe breaks, or until the test removes its folder.
    const helper = `
      process.stdout.on('error', () => { fs.writeFileSync('closed', ''); process.exit() })
      fs.writeFileSync('started', '')
      setInterval(() => fs.existsSync('started') ? process.stdout.write('x') : process.exit(), 10)`
    const { signer } = await keyOfProgram(
      `import { spawn } from 'node:child_process'
      spawn(process.execPath, ['-e', ${JSON.stringify(helper)}], { stdio: 'inherit' })`
    )
    const untilWritten = (name: string) =>
      expect.poll(() => existsSync(join(directory, name)), { timeout: 20_000 }).toBe(true)
    vi.useFakeTimers({ toFake: ['setTimeout'] })
    const outcome = signer.sign(bytes).catch((thrown: unknown) => thrown)
    await untilWritten('started')
    vi.runAllTimers()
    expect(await outcome).toMatchObject(refused('did not respond within 60000 ms'))
    await untilWritten('closed')
  })

  it('is reported if its program does not exist', async () => {
    const { key } = createKeyPair()
    await addKeysToKeystore(directory, [{ role: 'targets', key, command: ['./no-such-program'] }], 'unencrypted')
    const [signer] = (await loadKeystore(directory)).keysFor('targets')
    await expect(signer!.sign(bytes)).rejects.toMatchObject(refused('cannot be started'))
  })
})
