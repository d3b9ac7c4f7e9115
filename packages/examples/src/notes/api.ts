import { defineContract, get, json, post, put } from '@instar/simulator-runtime'

export interface OldNote {
  id: number
  text: string
  done: boolean
}

export interface Note {
  id: number
  text: string
  status: 'open' | 'doing' | 'done'
}

export const v1 = defineContract('Notes', {
  list: get('/notes', json<OldNote[]>()),
  add: post('/notes', json<{ text: string }>(), json<OldNote>(), { status: 201 }),
  mark: put('/notes/{id}/done', json<boolean>(), json<OldNote>())
})

export const v2 = defineContract('Notes', {
  list: get('/notes', json<Note[]>()),
  add: post('/notes', json<{ text: string }>(), json<Note>(), { status: 201 }),
  move: put('/notes/{id}/status', json<Note['status']>(), json<Note>())
})
