// The world map: its projection, and the places of records that have a latitude and a longitude.

import { unquote } from '../../records/json';
import type { StoredRecord } from '../../records/payload';
import { fieldsOf } from '../topic/columns';
import { LAND_BASE64 } from './land';

export interface MapPoint {
  x: number;
  y: number;
  /** The record's `magnitude` and `place` fields, as stored. */
  magnitude?: string;
  place?: string;
}

export const MAP_WIDTH = 720;
export const MAP_HEIGHT = 320;

const CELL_DEGREES = 2.5;
const CELLS_IN_ROW = 360 / CELL_DEGREES;
/**
 * The longitude of the map's left edge. It is in the Atlantic, so that the Pacific with its earthquakes is in
 * one piece.
 */
const WEST_EDGE = -28;
const NORTH_EDGE = 86;

const points = new WeakMap<StoredRecord, MapPoint | undefined>();

export function pointOf(record: StoredRecord): MapPoint | undefined {
  if (!points.has(record)) points.set(record, readPoint(record));
  return points.get(record);
}

/** An SVG path with a dot at each point. It needs round line caps. */
export function dotsPath(dots: MapPoint[]): string {
  return dots.map(({ x, y }) => `M${x.toFixed(1)} ${y.toFixed(1)}h0`).join('');
}

export function landPath(): string {
  const bits = atob(LAND_BASE64);
  const dots = [];
  for (let cell = 0; cell < bits.length * 8; cell += 1) {
    if (!(bits.charCodeAt(cell >> 3) & (128 >> (cell & 7)))) continue;
    dots.push(
      project(
        ((cell % CELLS_IN_ROW) + 0.5) * CELL_DEGREES - 180,
        80 - Math.floor(cell / CELLS_IN_ROW) * CELL_DEGREES,
      ),
    );
  }
  return dotsPath(dots);
}

function readPoint(record: StoredRecord): MapPoint | undefined {
  const fields = new Map(fieldsOf(record).map(({ name, text }) => [name, unquote(text)]));
  const longitude = Number(fields.get('longitude') ?? fields.get('lon') ?? fields.get('lng'));
  const latitude = Number(fields.get('latitude') ?? fields.get('lat'));
  if (!(Math.abs(longitude) <= 180 && Math.abs(latitude) <= 90)) return undefined;
  return { ...project(longitude, latitude), magnitude: fields.get('magnitude'), place: fields.get('place') };
}

function project(longitude: number, latitude: number): MapPoint {
  const scale = MAP_WIDTH / 360;
  return { x: ((longitude - WEST_EDGE + 360) % 360) * scale, y: (NORTH_EDGE - latitude) * scale };
}
