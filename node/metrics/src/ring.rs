//! A ring of points with indices, which grows on demand.
//!
//! Points leave in the order in which they were written, whatever their indices. A wrong clock therefore
//! displaces only as much history as a right one would.

use std::collections::VecDeque;
use std::ops::Range;

/// The number of points by which a ring grows.
const GROWTH: usize = 24;

/// Consecutive points, with the index of the first one.
pub(crate) type Run<T> = (u32, Vec<T>);

#[derive(Debug, Default)]
pub(crate) struct Ring<T, const POINTS: usize> {
    points: VecDeque<T>,
    /// The indices of the points, in the same order.
    runs: VecDeque<Range<u32>>,
}

impl<T: Copy, const POINTS: usize> Ring<T, POINTS> {
    /// Appends a point, or replaces the newest one if it has the same index.
    pub(crate) fn put(&mut self, index: u32, point: T) {
        let Some(end) = index.checked_add(1) else { return };
        match self.runs.back_mut() {
            Some(run) if run.end == end => self.points.truncate(self.points.len() - 1),
            Some(run) if run.end == index => run.end = end,
            _ => self.runs.push_back(index..end),
        }
        if self.points.len() == POINTS {
            self.pop();
        } else if self.points.len() == self.points.capacity() {
            self.points.reserve_exact(GROWTH.min(POINTS - self.points.len()));
        }
        self.points.push_back(point);
    }

    fn pop(&mut self) {
        self.points.pop_front();
        if let Some(run) = self.runs.front_mut() {
            run.start += 1;
            if run.start == run.end {
                self.runs.pop_front();
                self.runs.shrink_to((2 * self.runs.len()).next_power_of_two());
            }
        }
    }

    /// Frees all but the newest `points`.
    pub(crate) fn keep(&mut self, points: usize) {
        (points..self.points.len()).for_each(|_| self.pop());
        self.points.shrink_to(points);
        self.runs.shrink_to(points);
    }

    /// The points with these indices. If the clock has repeated an index, its later point counts.
    pub(crate) fn read(&self, indices: Range<u32>) -> Vec<Option<T>> {
        let (mut found, mut offset) = (vec![None; indices.len()], 0);
        for run in &self.runs {
            for index in run.start.max(indices.start)..run.end.min(indices.end) {
                let point = self.points[offset + (index - run.start) as usize];
                found[(index - indices.start) as usize] = Some(point);
            }
            offset += run.len();
        }
        found
    }

    pub(crate) fn export(&self, indices: Range<u32>) -> Vec<Run<T>> {
        let mut runs: Vec<Run<T>> = Vec::new();
        for (index, point) in indices.clone().zip(self.read(indices)) {
            match (runs.last_mut(), point) {
                (_, None) => {}
                (Some((first, run)), Some(point)) if (*first..index).len() == run.len() => {
                    run.push(point)
                }
                (_, Some(point)) => runs.push((index, vec![point])),
            }
        }
        runs
    }

    pub(crate) fn import(&mut self, runs: Vec<Run<T>>) {
        for (first, points) in runs {
            (first..u32::MAX).zip(points).for_each(|(index, point)| self.put(index, point));
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.points.capacity() * size_of::<T>() + self.runs.capacity() * size_of::<Range<u32>>()
    }
}
