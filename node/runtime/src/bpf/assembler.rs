//! Assembles BPF programs. All values are 32-bit words.

use std::os::fd::AsRawFd;

/// `struct bpf_insn` of `include/uapi/linux/bpf.h`.
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Instruction {
    pub(super) code: u8,
    /// The destination and the source register, four bits each.
    pub(super) registers: u8,
    /// The number of instructions that a jump skips, or an offset in memory.
    pub(super) offset: i16,
    pub(super) value: i32,
}

/// The opcodes in use. The comments give the names that the kernel's documentation uses (`instruction-set.rst`).
pub(super) mod code {
    /// `LD | IMM | DW`, which is as long as two instructions.
    pub(crate) const POINT: u8 = 0x18;
    /// `LDX | MEM | W`.
    pub(crate) const LOAD: u8 = 0x61;
    /// `STX | MEM | W`.
    pub(crate) const STORE: u8 = 0x63;
    /// `ALU | MOV | K`.
    pub(crate) const SET: u8 = 0xB4;
    /// `ALU | MOV | X`.
    pub(crate) const COPY: u8 = 0xBC;
    /// `ALU | AND | K`.
    pub(crate) const AND: u8 = 0x54;
    /// `ALU | RSH | K`.
    pub(crate) const SHIFT_RIGHT: u8 = 0x74;
    /// `JMP | JA`.
    pub(crate) const JUMP: u8 = 0x05;
    /// `JMP32 | JEQ | K`.
    pub(crate) const JUMP_IF: u8 = 0x16;
    /// `JMP32 | JNE | K`.
    pub(crate) const JUMP_UNLESS: u8 = 0x56;
    /// `JMP32 | JNE | X`.
    pub(crate) const JUMP_UNLESS_SAME: u8 = 0x5E;
    /// `JMP | EXIT`.
    pub(crate) const EXIT: u8 = 0x95;
}

/// `BPF_PSEUDO_MAP_VALUE`, which a `POINT` instruction has in place of its source register. It means that the
/// instruction's value is the descriptor of a map. The destination register then gets an address within the map's
/// first entry.
pub(super) const OF_MEMORY: u8 = 2;

/// A register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Register {
    /// Contains the result when the program ends.
    Answer = 0,
    /// Points to the context: the operation that the program checks.
    Context = 1,
    /// This register and the following ones are free for any use.
    A = 2,
    B = 3,
    C = 4,
    D = 5,
    E = 6,
}

/// The target of jumps.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Label(usize);

/// A program under construction.
#[derive(Debug, Default)]
pub(crate) struct Assembler {
    program: Vec<Instruction>,
    /// The position of each jump, and its target label.
    jumps: Vec<(usize, Label)>,
    /// The position of each label; 0 for a label that has not been placed yet.
    places: Vec<usize>,
}

impl Assembler {
    /// Creates a label. [`Assembler::here`] sets its position.
    pub(crate) fn label(&mut self) -> Label {
        self.places.push(0);
        Label(self.places.len() - 1)
    }

    /// Places the label before the next instruction.
    pub(crate) fn here(&mut self, label: Label) {
        self.places[label.0] = self.program.len();
    }

    /// Loads the word at `offset` bytes after the address in `from`.
    pub(crate) fn load(&mut self, to: Register, from: Register, offset: i16) {
        self.push(code::LOAD, to, from as u8, offset, 0);
    }

    /// Stores a word at `offset` bytes after the address in `to`.
    pub(crate) fn store(&mut self, to: Register, offset: i16, from: Register) {
        self.push(code::STORE, to, from as u8, offset, 0);
    }

    /// Loads the address of a word in a [`Memory`](super::Memory).
    pub(crate) fn point(&mut self, to: Register, memory: &impl AsRawFd, word: usize) {
        self.push(code::POINT, to, OF_MEMORY, 0, memory.as_raw_fd());
        let offset = i32::try_from(word * size_of::<u32>()).unwrap_or(i32::MAX);
        self.program.push(Instruction { code: 0, registers: 0, offset: 0, value: offset });
    }

    /// Sets a register to a value.
    pub(crate) fn set(&mut self, to: Register, value: u32) {
        self.push(code::SET, to, 0, 0, value.cast_signed());
    }

    /// Copies a register.
    pub(crate) fn copy(&mut self, to: Register, from: Register) {
        self.push(code::COPY, to, from as u8, 0, 0);
    }

    /// Keeps only the bits of `mask`.
    pub(crate) fn and(&mut self, to: Register, mask: u32) {
        self.push(code::AND, to, 0, 0, mask.cast_signed());
    }

    /// Shifts a register to the right.
    pub(crate) fn shift_right(&mut self, to: Register, bits: u32) {
        self.push(code::SHIFT_RIGHT, to, 0, 0, bits.cast_signed());
    }

    /// Jumps to a label.
    pub(crate) fn jump(&mut self, to: Label) {
        self.push_jump(code::JUMP, Register::Answer, 0, 0, to);
    }

    /// Jumps to a label if the register has this value.
    pub(crate) fn jump_if(&mut self, register: Register, value: u32, to: Label) {
        self.push_jump(code::JUMP_IF, register, 0, value, to);
    }

    /// Jumps to a label if the register has a different value.
    pub(crate) fn jump_unless(&mut self, register: Register, value: u32, to: Label) {
        self.push_jump(code::JUMP_UNLESS, register, 0, value, to);
    }

    /// Jumps to a label if the registers differ.
    pub(crate) fn jump_unless_same(&mut self, one: Register, other: Register, to: Label) {
        self.push_jump(code::JUMP_UNLESS_SAME, one, other as u8, 0, to);
    }

    /// Ends the program with this result.
    pub(crate) fn answer(&mut self, value: u32) {
        self.set(Register::Answer, value);
        self.push(code::EXIT, Register::Answer, 0, 0, 0);
    }

    /// The program, with its jumps resolved.
    pub(crate) fn finish(mut self) -> Vec<Instruction> {
        for (at, label) in self.jumps {
            let skipped = self.places[label.0].checked_sub(at + 1);
            // A jump that is too long or goes backwards gets an offset past the end of the program, so the kernel
            // refuses the program.
            let offset = skipped.and_then(|skipped| i16::try_from(skipped).ok());
            self.program[at].offset = offset.unwrap_or(i16::MAX);
        }
        self.program
    }

    fn push(&mut self, code: u8, to: Register, from: u8, offset: i16, value: i32) {
        let registers = to as u8 | from << 4;
        self.program.push(Instruction { code, registers, offset, value });
    }

    fn push_jump(&mut self, code: u8, register: Register, other: u8, value: u32, to: Label) {
        self.jumps.push((self.program.len(), to));
        self.push(code, register, other, 0, value.cast_signed());
    }
}
