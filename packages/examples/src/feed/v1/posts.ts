import { topic } from '@instar/topics'
import * as cbor from 'cborg'
import * as z from 'zod'

export const Post = z.object({ id: z.string(), text: z.string() })
export const posts = topic('/feed/posts', Post, cbor)
