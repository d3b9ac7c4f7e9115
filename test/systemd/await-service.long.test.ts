import { createLocalNetwork } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { waitForInstalledService } from '../../packages/cli/src/install/await-service.js'
import type { ProcessIo } from '../../packages/cli/src/io.js'
import { createIo } from '../../packages/cli/src/output/output.js'
import { fixtureModule } from '../fixtures/modules.js'

test('an installation asks for the values of a class until the class accepts them, and then waits for it', async () => {
  const network = await createLocalNetwork({ classes: [fixtureModule('mailer')] })
  onTestFinished(() => network.stop())
  const peer = network.addPeer('one')
  await peer.start()
  const answers = ['no-address-at-all', 'smtp://ann:sesame@mail.example']
  let shown = ''
  const show = (text: string): string => (shown += text)
  const askSecret = async (question: string) => show(question) && answers.shift()!
  const wait = (canAsk: boolean) => {
    const terminal = { out: show, err: show, env: {}, cwd: '/', now: Date.now, canAsk, askSecret }
    const io = createIo(terminal as Partial<ProcessIo> as ProcessIo)
    return waitForInstalledService({ data: peer.dataDirectory, timeout: 60_000 }, io, () =>
      expect.fail('a class needs no consent')
    )
  }

  await expect(wait(false)).rejects.toThrow('needs the values SMTP_URL:')
  await wait(true)
  expect(shown).toMatch(/SMTP_URL: .*SMTP_URL is not valid.*SMTP_URL: .*The peer \S+ serves version 1\./s)
  expect(shown).not.toMatch(/sesame|no-address/)
  const call = { peer: peer.id, version: 1, method: 'send', args: [], timeoutMs: 60_000 }
  expect(await peer.control.call(call)).toMatchObject({ result: { server: 'mail.example' } })
})
