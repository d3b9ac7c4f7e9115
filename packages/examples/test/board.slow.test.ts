import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createTestNetwork, TestBrowser } from '@instar/simulator-runtime/testing'
import { describe, expect, it, onTestFinished } from 'vitest'
import addColumns from '../src/board/add-columns.js'
import v1 from '../src/board/v1/app.js'
import { contract } from '../src/board/v1/contract.js'

const node = { versions: [v1, addColumns] } as const
const password = 'correct horse'
const task = (text: string) => ({ text, active: true, done: false })
const loggedOut = { user: null, rows: [] }

/** Starts two peers. The clock of `ben` is an hour behind. One browser has an account at both. */
async function start() {
  const directory = await mkdtemp(join(tmpdir(), 'instar-board-'))
  const network = await createTestNetwork({
    directory,
    nodes: { ada: node, ben: { ...node, clockAheadMs: -3_600_000 } }
  })
  onTestFinished(async () => {
    await network.close()
    await rm(directory, { recursive: true })
  })
  const browser = new TestBrowser()
  const signUp = async (name: string) => {
    const board = network.at(name, 1, contract, browser)
    await board.signUp(name, password)
    return board
  }
  await network.run(60_000)
  return { network, browser, signUp, ada: await signUp('ada'), ben: await signUp('ben') }
}

describe('the login of the board', () => {
  it('refuses a wrong password, an unknown name and a taken name', async () => {
    const { ada } = await start()
    await expect(ada.logIn('ada', 'wrong horse')).rejects.toThrow('is wrong')
    await expect(ada.logIn('eve', password)).rejects.toThrow('is wrong')
    await expect(ada.signUp('ada', 'wrong horse')).rejects.toThrow('is taken')
  })

  it('refuses a copied cookie after the logout, and keeps the session at another peer', async () => {
    const { network, browser, ada, ben } = await start()
    const thief = network.at('ada', 1, contract, new TestBrowser(Object.fromEntries(browser.headers)))
    const id = await thief.add(task('secret'))
    await ada.logOut()
    expect(await thief.view()).toEqual(loggedOut)
    await expect(thief.remove(id)).rejects.toThrow('Log in first')
    expect(await ben.view()).toMatchObject({ user: 'ben' })
  })

  it('lasts seven days, and has a secure cookie behind TLS', async () => {
    const { network, browser, ada } = await start()
    await network.run(7 * 86_400_000)
    expect(await ada.view()).toEqual(loggedOut)
    browser.headers.set('X-Forwarded-Proto', 'https')
    await ada.logIn('ada', password)
    expect(browser.response.headers.get('Set-Cookie')).toContain('HttpOnly; SameSite=Lax; Secure')
    expect(await ada.view()).toMatchObject({ user: 'ada' })
  })

  it('does not open the methods for peers', async () => {
    const { ada } = await start()
    await expect(ada.merge([])).rejects.toThrow('Only peers')
    await expect(ada.dump()).rejects.toThrow('Only peers')
    await expect(ada.catchUp()).rejects.toThrow('Only peers')
  })
})

describe('the peers of the board', () => {
  it('agree after concurrent edits in two versions, even if a clock is behind', async () => {
    const { network, ada, ben } = await start()
    const expectEverywhere = async (text: string) => {
      await network.run(60_000)
      for (const board of [ada, ben]) expect((await board.view()).rows).toMatchObject([{ task: task(text) }])
    }
    await network.change('ada', object => object.upgrade())
    await network.change('ben', object => object.introduce(2))
    const id = await ada.add(task('first'))
    await expectEverywhere('first')
    network.setConnected('ben', false)
    await ben.update(id, task('earlier'))
    await ada.update(id, task('later'))
    network.setConnected('ben', true)
    await expectEverywhere('later')
    await ben.update(id, task('last'))
    await expectEverywhere('last')
  })

  it('send an edit to a peer without version 2, also after their own rollback', async () => {
    const { network, ada, ben } = await start()
    await network.change('ada', object => object.upgrade())
    const id = await ada.add(task('first'))
    await network.run(60_000)
    expect((await ben.view()).rows).toMatchObject([{ task: task('first') }])
    network.setConnected('ben', false)
    await ada.update(id, task('on trial'))
    await network.change('ada', object => object.rollBack(1, 'transform'))
    network.setConnected('ben', true)
    await network.run(120_000)
    expect((await ben.view()).rows).toMatchObject([{ task: task('on trial') }])
  })

  it('give a late peer the tasks that are left, while one of them is down', async () => {
    const { network, ada, ben, signUp } = await start()
    await ben.add(task('kept'))
    await ada.remove(await ada.add(task('removed')))
    await network.run(60_000)
    await network.crash('ben')
    await network.join('cleo', node)
    await network.run(120_000)
    expect((await (await signUp('cleo')).view()).rows).toMatchObject([{ task: task('kept'), editor: 'ben' }])
  })
})
